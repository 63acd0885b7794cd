package oldimage

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// The image does not guess what an unsupported setting means. If the setting's name suggests that
// it can restrict logins, TLS or permissions, guest and anonymous clients are admitted only from
// inside the container. The same holds for a line or file that cannot be read.
var (
	// restrictingName matches whole words in the name of a key, an option or a variable.
	restrictingName = regexp.MustCompile(`(?i)(^|[._])(o?auth(n|z|\d|entication|ori[sz](ation|er))?|ssl|tls|sasl|jaas|ldap|acls?|psk|` +
		`cert(s|file|ificates?)?|ca(certfile|file|path)|keyfile|loopback|anonymous|logins?|permissions?|default_(user|pass)|` +
		`access|allow|deny|trust|restrict(ions)?|security|proxy_protocol|definitions|config_files?)($|[._])`)
	connectionLimit = regexp.MustCompile(`(?i)(connection_max|[._]max_connections(_per_ip)?|^max\.connections(\.per\.ip)?)$`)
	// notRestricting matches those restricting names, as NAME=VALUE, that only tune or widen access.
	notRestricting = regexp.MustCompile(`(?i)^((log|prometheus|cluster_formation|default_users|management\.cors)\.|` +
		`[^=]*(timeout|num_acceptors|num_ssl_acceptors|cors_allow)[^=]*=|` +
		`[^=]*allow_([^=]*=(true|yes|1)$|duplicate_messages=)|rabbitmq_login=|` +
		`[^=]*(ssl|tls|proxy_protocol|require_certificate|_enabled|disable_basic_auth|definitions)=(false|no|0)$|` +
		`([^=]*[._])?(default|login)_(user|pass)=guest$|[^=]*ssl_listeners=\[\s*\]$)`)
)

// CanRestrict reports whether an unsupported setting can restrict logins, TLS or permissions.
func CanRestrict(name, value string) bool {
	return restrictingName.MatchString(name) && !notRestricting.MatchString(name+"="+value) || admitsNobody(name, value)
}

// admitsNobody reports whether a setting of RabbitMQ or Kafka limits connections to zero. Kafka's
// limit per address is then an allow list, together with its overrides.
func admitsNobody(name, value string) bool {
	return value == "0" && connectionLimit.MatchString(name)
}

// unsupported collects the lines of mounted files that have no effect.
type unsupported []unsupportedLine

type unsupportedLine struct {
	file, name string // name is empty if the line or file cannot be read
	number     int    // 0 for the whole file
	restricts  bool
}

// describe returns one text for each file that has lines of the given kind.
func (u unsupported) describe(restricting bool) (texts []string) {
	var files []string
	entries := map[string][]string{}
	for _, l := range u {
		entry := l.name
		switch {
		case l.restricts != restricting:
			continue
		case l.number == 0 && l.name == "":
			texts = append(texts, "the unreadable file "+l.file)
			continue
		case l.name == "":
			entry = fmt.Sprintf("unreadable line %d", l.number)
		case restricting && l.number > 0:
			entry = fmt.Sprintf("%s in line %d", l.name, l.number)
		}
		if entries[l.file] == nil {
			files = append(files, l.file)
		}
		if !slices.Contains(entries[l.file], entry) {
			entries[l.file] = append(entries[l.file], entry)
		}
	}
	for _, file := range files {
		if list := strings.Join(entries[file], ", "); restricting {
			texts = append(texts, fmt.Sprintf("%s (%.110s)", file, list))
		} else {
			texts = append(texts, fmt.Sprintf("%s sets %.500s", file, list))
		}
	}
	return texts
}

// isLoopback matches an address, with or without a port, that other machines cannot reach.
var isLoopback = regexp.MustCompile(`^(127\.|localhost\b|\[?::1\]?(:\d+)?$)`).MatchString
