package links

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/internal/api"
	"github.com/polylog-broker/polylog/gateway/internal/printable"
)

const defaultHeartbeat = 10 * time.Second

// uri is the address of an end.
type uri struct {
	scheme         string
	address        string // HOST:PORT, or "" for this broker
	vhost          string
	user, password string
	isTLS          bool
	serverName     string // if it is not the host
	isExternal     bool   // the certificate logs in
	heartbeat      time.Duration
	namesFiles     bool
	shown          string // without the login and the query
}

var defaultPorts = map[string]string{"amqp": "5672", "amqps": "5671", "mqtt": "1883", "mqtts": "8883"}

// parseURI reads a URI of a protocol, with or without TLS. Its errors quote nothing of the text,
// because any part of a malformed URI may be the password.
func parseURI(text, protocol, vhost string) (uri, error) {
	u, err := url.Parse(text)
	switch {
	case strings.Contains(text, printable.Hidden):
		return uri{}, errors.New("has a password that was hidden; give the password itself")
	case err != nil || u.Opaque != "" || strings.Contains(text, "#") || hasLateAt(text):
		return uri{}, errors.New("is no valid URI; a password or vhost needs %2F for /, %23 for #, %3F for ?, %40 for @ and %25 for %")
	case u.Scheme != protocol && u.Scheme != protocol+"s":
		return uri{}, fmt.Errorf("must begin with %s:// or %ss://", protocol, protocol)
	}
	query := u.Query()
	parsed := uri{
		scheme: u.Scheme, vhost: cmp.Or(strings.TrimPrefix(u.Path, "/"), vhost), user: u.User.Username(), isTLS: u.Scheme != protocol,
		isExternal: strings.EqualFold(query.Get("auth_mechanism"), "external"), heartbeat: defaultHeartbeat,
		namesFiles: query.Has("cacertfile") || query.Has("certfile") || query.Has("keyfile") || query.Get("verify") == "verify_none",
		shown:      u.Scheme + "://" + u.Host + u.EscapedPath(),
	}
	parsed.password, _ = u.User.Password()
	if len(parsed.vhost) > nameMax {
		return uri{}, errors.New("has a vhost of more than 255 bytes")
	}
	if name := query.Get("server_name_indication"); name != "" && name != "disable" {
		parsed.serverName = name
	}
	if seconds, err := strconv.ParseUint(query.Get("heartbeat"), 10, 16); err == nil && seconds > 0 {
		parsed.heartbeat = time.Duration(seconds) * time.Second
	}
	if u.Host != "" {
		parsed.address = net.JoinHostPort(cmp.Or(strings.ToLower(u.Hostname()), "localhost"), cmp.Or(u.Port(), defaultPorts[u.Scheme]))
	}
	return parsed, nil
}

// hasLateAt reports whether an @ follows the host. The URI's password then has a bare / or ?.
func hasLateAt(text string) bool {
	_, rest, _ := strings.Cut(text, "://")
	end := strings.IndexAny(rest, "/?")
	return end >= 0 && strings.Contains(rest[end:], "@")
}

// readURIs reads a field with one URI, or a list of those that stand in for each other.
func readURIs(f *api.Fields, name, protocol, vhost string) (all []uri) {
	values, isList := f.Values[name].([]any)
	if !isList && f.Has(name) {
		values = []any{f.Values[name]}
	}
	for _, v := range values {
		text, _ := v.(string)
		u, err := parseURI(text, protocol, vhost)
		if err != nil {
			f.Refuse(name, err.Error())
		}
		all = append(all, u)
	}
	if len(all) == 0 {
		f.Refuse(name, "is missing")
		return []uri{{}}
	}
	return all
}

var passwordInQuery = regexp.MustCompile(`(?i)([?&]password=)[^&]*`)

// WithoutPasswords returns the value of a parameter for a user who may not export it.
func WithoutPasswords(value json.RawMessage) any {
	f, err := api.ParseFields([]byte(`{"value":` + string(value) + `}`))
	if err != nil {
		return printable.Hidden
	}
	return hide("", f.Values["value"])
}

func hide(name string, value any) any {
	if strings.Contains(strings.ToLower(name), "password") {
		return printable.Hidden
	}
	switch v := value.(type) {
	case string:
		if strings.HasPrefix(strings.TrimSpace(v), "{") { // some tools write the object as a text
			return WithoutPasswords(json.RawMessage(v))
		}
		if strings.Contains(v, "://") || strings.HasSuffix(name, "uri") {
			return printable.URL(passwordInQuery.ReplaceAllString(v, "${1}"+printable.Hidden))
		}
	case []any:
		for i := range v {
			v[i] = hide(name, v[i])
		}
	case map[string]any:
		for key := range v {
			v[key] = hide(key, v[key])
		}
	}
	return value
}
