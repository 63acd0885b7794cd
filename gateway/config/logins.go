package config

import (
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/protocols/stream"
)

// Logins configures the external backends that check passwords.
type Logins struct {
	Recheck, Timeout time.Duration
	CA, Cert, Key    string // file paths
	AllowPlaintext   bool
	LDAP             LDAPLogins
	HTTP             HTTPLogins
}

// LDAPLogins configures an LDAP directory. It is disabled if URLs is empty.
type LDAPLogins struct {
	URLs                            []string
	StartTLS                        bool
	BindDN, BindPasswordFile, Base  string
	UserFilter, UserDN, GroupFilter string
}

// HTTPLogins has the URLs of RabbitMQ's HTTP backend. It is disabled if User is empty.
type HTTPLogins struct {
	User, Vhost, Resource, Topic, Method string
	Certificates                         bool
}

// summary lists the enabled backends. It omits their addresses, because each node may have its own.
func (o *Logins) summary() string {
	text := fmt.Sprintf("ldap=%t groups=%t http=%t resource=%t topic=%t",
		len(o.LDAP.URLs) > 0, o.LDAP.GroupFilter != "", o.HTTP.User != "", o.HTTP.Resource != "", o.HTTP.Topic != "" && o.HTTP.Topic != "none")
	if o.HTTP.Certificates { // without this option, the text must equal that of older nodes
		text += " certificates=true"
	}
	return text
}

// loginsNeed lists pairs of keys under "logins". The first key of each pair requires the second.
var loginsNeed = [][2]string{
	{"cert", "key"}, {"key", "cert"},
	{"ldap.base", "ldap.urls"}, {"ldap.user_dn", "ldap.urls"}, {"ldap.bind_dn", "ldap.urls"},
	{"ldap.user_filter", "ldap.base"}, {"ldap.group_filter", "ldap.base"},
	{"ldap.bind_dn", "ldap.bind_password_file"}, {"ldap.bind_password_file", "ldap.bind_dn"},
	{"http.vhost", "http.user"}, {"http.vhost", "http.resource"}, {"http.resource", "http.vhost"}, {"http.topic", "http.resource"},
}

func (l *loader) checkLogins() {
	c, directory := l.c, &l.c.Logins.LDAP
	value := func(key string) string {
		s, _ := find(l.rows, "logins."+key)
		return s.to.text()
	}
	for _, pair := range loginsNeed {
		if value(pair[0]) != "" && value(pair[1]) == "" {
			l.wrong("%s: logins.%s also needs logins.%s", c.Source("logins."+pair[0]), pair[0], pair[1])
		}
	}
	for _, key := range []string{"http.user", "http.vhost", "http.resource", "http.topic"} {
		if value(key) != "" && (key != "http.topic" || value(key) != "none") {
			l.checkBackendURL("logins."+key, value(key), "http", false)
		}
	}
	for _, address := range directory.URLs {
		l.checkBackendURL("logins.ldap.urls", address, "ldap", directory.StartTLS)
	}
	if len(directory.URLs) > 0 && (directory.UserFilter == "") == (directory.UserDN == "") {
		l.wrong("%s: set either logins.ldap.user_filter or logins.ldap.user_dn", c.Source("logins.ldap.urls"))
	}
	if c.Logins.HTTP.Resource != "" && c.Logins.HTTP.Topic == "" {
		l.wrong("%s: logins.http.resource also needs logins.http.topic; set that to none to allow all routing keys and MQTT topics", c.Source("logins.http.resource"))
	}
	if c.Logins.HTTP.Certificates && c.Logins.HTTP.User == "" {
		l.wrong("%s: logins.http.certificates also needs logins.http.user", c.Source("logins.http.certificates"))
	}
	if directory.UserDN != "" && directory.BindDN+directory.GroupFilter == "" {
		c.Warnings = append(c.Warnings, "logins.ldap.bind_dn is not set, so a user who is removed from the directory stays connected")
	}
}

func (l *loader) checkBackendURL(key, address, scheme string, startsTLS bool) {
	switch u, err := url.Parse(address); {
	case err != nil || u.Hostname() == "" || u.User != nil || u.Scheme != scheme && u.Scheme != scheme+"s":
		l.wrong("%s: %s must be an %ss:// or %s:// URL without a user or password", l.c.Source(key), key, scheme, scheme)
	case scheme == "ldap" && strings.Trim(u.Path, "/")+u.RawQuery != "":
		l.wrong("%s: %s takes only hosts and ports; put the DN into logins.ldap.base", l.c.Source(key), key)
	case u.Scheme == scheme && !startsTLS && !stream.IsLocalHost(u.Hostname()) && !l.c.Logins.AllowPlaintext:
		l.wrong("%s: %s reaches another machine without TLS; use %ss://, or set logins.allow_plaintext", l.c.Source(key), key, scheme)
	}
}
