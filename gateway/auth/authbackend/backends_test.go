package authbackend

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/internal/extauth"
)

func TestMain(m *testing.M) { sim.All(m, nil) }

// answering returns the address of a server that answers a request with some bytes, and then hangs.
func answering(t *testing.T, response string) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		if conn, err := l.Accept(); err == nil {
			defer conn.Close()
			conn.Read(make([]byte, 4096))
			io.WriteString(conn, response)
			io.Copy(io.Discard, conn)
		}
	}()
	return l.Addr().String()
}

// outcome describes the result of a login.
func outcome(t *testing.T, c *config.Config) string {
	s, err := Open(&c.Logins, c.Roles)
	if err != nil {
		return "setup: " + err.Error()
	}
	u, err := s.Login(extauth.Credentials{Name: "ann", Password: "sesame"}, false)
	switch {
	case err == nil:
		return fmt.Sprint("allow ", u.Tags)
	case strings.Contains(err.Error(), "sesame"):
		t.Errorf("the error has the password: %v", err)
	case errors.As(err, new(*extauth.Refusal)):
		return fmt.Sprint("deny ", s.Failures())
	}
	return "outage: " + err.Error()
}

func TestOnlyAClearHTTPAnswerDecides(t *testing.T) {
	sim.Needed(t)
	reply := func(status, body string) string {
		return fmt.Sprintf("HTTP/1.1 %s\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s", status, len(body), body)
	}
	for _, c := range [][2]string{
		{reply("200 OK", "allow"), "allow []"},
		{reply("201 Created", "\uFEFFAllow  management monitoring\r\n"), "allow [management monitoring]"},
		{reply("200 OK", "deny sesame is wrong"), "deny"},
		{reply("403 Forbidden", "allow"), "deny []"},
		{reply("404 Not Found", ""), "deny [logins.http"},
		{reply("408 Timeout", "deny"), "outage"},
		{reply("429 Busy", "deny"), "outage"},
		{reply("500 sesame", "allow"), "outage"},
		{reply("307 Moved\r\nLocation: http://"+answering(t, reply("200 OK", "allow")), "allow"), "outage"},
		{reply("200 OK", ""), "outage"},
		{reply("200 OK", "allowed: false sesame"), "outage"},
		{reply("200 OK", "allow"+strings.Repeat(" ", bodyMax)), "outage"},
		{reply("200 OK\r\nX: "+strings.Repeat("x", 2*headerMax), "allow"), "outage"},
		{strings.TrimSuffix(reply("200 OK", "allow nobody"), " nobody"), "outage"},
		{"GET /?password=sesame HTTP/1.1\r\n\r\n", "outage"},
		{"", "outage: logins.http: no answer within 5s"},
	} {
		settings := config.Default()
		settings.Logins.HTTP.User = "http://" + answering(t, c[0])
		if got := outcome(t, settings); !strings.HasPrefix(got, c[1]) {
			t.Errorf("%.100q gives %s, want %s", c[0], got, c[1])
		}
	}
}

func TestABrokenDirectoryIsAnOutage(t *testing.T) {
	sim.Needed(t)
	searchDone := func(id, code string) string {
		return "\x30\x0c\x02\x01" + id + "\x65\x07\x0a\x01" + code + "\x04\x00\x04\x00"
	}
	for _, c := range [][2]string{
		{searchDone("\x01", "\x00"), "deny"},
		{searchDone("\x01", "\x0a"), "Referral"},
		{searchDone("\x01", "\x33"), "Busy"},
		{searchDone("\x07", "\x00"), "outage"},
		{"", "outage"},
		{"\x30\x05\x02\x01\x01\x64\x00", "outage"},                         // an empty entry
		{"\x30\x0a\x02\x01\x01\x64\x05\x02\x01\x01\x30\x00", "outage"},     // a number as the DN
		{"\x30\x0b\x02\x01\x01\x64\x06\x04\x00\x30\x02\x30\x00", "outage"}, // an empty attribute
		{"\x30\x05\x02\x01\x01\x65\x00", "outage"},                         // an empty result
		{"HTTP/1.1 400 Bad Request\r\n\r\n", "outage"},
		{"\x30\x03\x02\x01\x01", "outage"},
		{"\x04\x84\x7f\xff\xff\xff" + strings.Repeat("x", 2*responseBytesMax), "more than"},
	} {
		for startTLS, want := range map[bool]string{false: c[1], true: "starting TLS"} {
			settings := config.Default()
			settings.Logins.LDAP = config.LDAPLogins{
				URLs: []string{"ldap://" + answering(t, c[0])}, StartTLS: startTLS, Base: "dc=example", UserFilter: "(uid=${username})",
			}
			if got := outcome(t, settings); !strings.Contains(got, want) {
				t.Errorf("%.30q gives %s, want %s", c[0], got, want)
			}
		}
	}
}

func TestWrongLDAPSettingsAreNamed(t *testing.T) {
	t.Parallel()
	const user = "(uid=${username})"
	for want, c := range map[string]config.LDAPLogins{
		"must compare an attribute": {UserDN: "${username}"},
		"needs bind_dn":             {UserDN: "${username}@example.com", GroupFilter: "(member=${dn})"},
		"user_filter must be":       {UserFilter: "uid=${username}"},
		"group_filter must be":      {UserFilter: user, GroupFilter: "(member=${user_dn})"},
		"with ${username} or ${dn}": {UserFilter: user, GroupFilter: "(objectClass=group)"},
		"full DN":                   {UserFilter: user, GroupFilter: "(member=${dn})"},
		"base is not":               {UserFilter: user, Base: "example.com"},
		"bind_password_file":        {UserFilter: user, BindDN: "cn=x", BindPasswordFile: "missing"},
	} {
		if _, err := newDirectory(c, map[string][]string{"shop": nil}, nil); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
