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
	"unicode"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/internal/printable"
)

const defaultHeartbeat = 10 * time.Second

// uri is the parsed address of a link's end.
type uri struct {
	scheme         string
	address        string // HOST:PORT, or "" for this broker
	vhost          string
	user, password string
	isTLS          bool
	serverName     string // the TLS server name, if it differs from the host
	isExternal     bool   // log in with the client certificate
	heartbeat      time.Duration
	namesFiles     bool
	shown          string // the URI for display, without the credentials and the query
	// isAmbiguous means that an @ follows the host, so the host may be a part of the password.
	isAmbiguous bool
}

var defaultPorts = map[string]string{"amqp": "5672", "amqps": "5671", "mqtt": "1883", "mqtts": "8883"}

const escapeAdvice = "in a password or vhost, write %2F for /, %23 for #, %3F for ?, %40 for @ and %25 for %"

var errMalformedURI = errors.New("is not a valid URI: expected SCHEME://USER:PASSWORD@HOST:PORT/VHOST; " + escapeAdvice)

// uriParts splits a URI into scheme, login, host, port, path and query. Like RabbitMQ, and unlike
// net/url, it allows any character in the credentials except the delimiters.
var uriParts = regexp.MustCompile(`^([A-Za-z]+)://([^/?#]*@)?(\[[^]/?#@]+\]|[^][/?#@:\s]*)(?::(\d*))?(/[^?#]*)?(?:\?([^#]*))?(?:#.*)?$`)

// parseURI reads a URI of a protocol, with or without TLS. Its errors quote nothing of the text,
// because any part of a malformed URI may be the password.
func parseURI(text, protocol, vhost string) (uri, error) {
	if strings.Contains(text, printable.Hidden) {
		return uri{}, errors.New("contains a redacted password; enter the real password")
	}
	u, err := splitURI(text)
	switch {
	case err != nil:
		return uri{}, err
	case u.scheme != protocol && u.scheme != protocol+"s":
		return uri{}, fmt.Errorf("must begin with %s:// or %ss://", protocol, protocol)
	case len(u.vhost) > nameMax:
		return uri{}, errors.New("has a vhost name longer than 255 bytes")
	}
	u.isTLS, u.vhost = u.scheme != protocol, cmp.Or(u.vhost, vhost)
	return u, nil
}

// splitURI reads a URI of any scheme. It rejects typos that would put a password into the host or
// the vhost, because those parts are displayed.
func splitURI(text string) (uri, error) {
	if scheme, rest, has := strings.Cut(text, ":"); has && (rest == "" || rest[0] == '/') &&
		!strings.HasPrefix(rest, "//") && !strings.ContainsAny(unescaped(rest), ":@") {
		text = scheme + "://" + rest // amqp:/VHOST is local too
	}
	parts := uriParts.FindStringSubmatch(text)
	if parts == nil || strings.ContainsFunc(text, unicode.IsControl) {
		return uri{}, errMalformedURI
	}
	scheme, login, host, port, path := strings.ToLower(parts[1]), parts[2], parts[3], parts[4], parts[5]
	u := uri{scheme: scheme, shown: scheme + "://" + strings.TrimSuffix(host+":"+port, ":") + (&url.URL{Path: unescaped(path), RawPath: path}).EscapedPath()}
	rest := text[len(scheme)+1:]
	hasLateAt := strings.Count(rest, "@") > strings.Count(login, "@")
	u.isAmbiguous = hasLateAt && (host != "" || strings.Contains(rest, ":"))
	_, badEscape := url.PathUnescape(login + " " + host + " " + path)
	_, badPort := strconv.ParseUint(cmp.Or(port, "0"), 10, 16)
	switch {
	case badEscape != nil, badPort != nil, passwordInQuery.MatchString(host + path):
		return uri{}, errMalformedURI
	case u.isAmbiguous && (host == "" || login == "" && strings.Contains(rest, ":")):
		return uri{}, errMalformedURI
	case !strings.HasPrefix(host, "[") && strings.ContainsAny(unescaped(host), ":@/"):
		return uri{}, errMalformedURI
	case u.isAmbiguous:
		u.shown = scheme + "://" + printable.Hidden
	}
	user, password, hasPassword := strings.Cut(strings.TrimSuffix(login, "@"), ":")
	if user != "" && !hasPassword && strings.HasPrefix(scheme, "amqp") {
		password = "guest" // RabbitMQ's default
	}
	u.user, u.password, u.vhost = unescaped(user), unescaped(password), unescaped(strings.TrimPrefix(path, "/"))
	if host+port != "" {
		host = strings.ToLower(unescaped(strings.Trim(host, "[]")))
		u.address = net.JoinHostPort(cmp.Or(host, "localhost"), cmp.Or(port, defaultPorts[scheme]))
	}
	u.readQuery(parts[6])
	return u, nil
}

// unescaped returns "" for a text with a malformed escape.
func unescaped(text string) string {
	text, _ = url.PathUnescape(text)
	return text
}

func (u *uri) readQuery(text string) {
	query, _ := url.ParseQuery(text) // it returns the parameters that are well formed
	u.isExternal = strings.EqualFold(query.Get("auth_mechanism"), "external")
	u.namesFiles = query.Has("cacertfile") || query.Has("certfile") || query.Has("keyfile") || query.Get("verify") == "verify_none"
	if name := query.Get("server_name_indication"); name != "disable" {
		u.serverName = name
	}
	u.heartbeat = defaultHeartbeat
	if seconds, err := strconv.ParseUint(query.Get("heartbeat"), 10, 16); err == nil && seconds > 0 {
		u.heartbeat = time.Duration(seconds) * time.Second
	}
}

// readURIs reads a field that holds one URI, or a list of alternative URIs.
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

var (
	passwordInQuery = regexp.MustCompile(`(?i)([?&;]password=)[^&]*`)
	// A file may have stored a URI under a misspelled key, so either the key or the value decides.
	uriKey   = regexp.MustCompile(`(?i)ur[il]s?$`)
	uriValue = regexp.MustCompile(`(?i)(amqp|mqtt)s?(:|//)`)
)

// WithoutPasswords returns a parameter's value with its passwords hidden, for a user who may not
// export it.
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
		if strings.HasPrefix(strings.TrimSpace(v), "{") { // some tools write the object as a JSON string
			return WithoutPasswords(json.RawMessage(v))
		}
		isURI := uriKey.MatchString(name) || uriValue.MatchString(v)
		if _, err := splitURI(v); isURI && err != nil {
			return printable.Hidden
		}
		if isURI || strings.Contains(v, "://") {
			// Such an @ may end the credentials, whose password would be exposed once the @ is hidden.
			if strings.Contains(strings.Join(passwordInQuery.FindAllString(v, -1), ""), "@") {
				return printable.Hidden
			}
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
