package kafka

import (
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

// testLogins has a real table. A user's password is "pw", and the token NAME gives NAME all topics
// for a minute. The gateway's tests have the real logins, with SCRAM and certificates.
type testLogins struct {
	access.Logins
	table *access.Table
}

func (l *testLogins) Table() *access.Table { return l.table }

func (l *testLogins) Anonymous(access.Client) access.Identity {
	return access.Identity{Name: access.AnonymousName, Anonymous: true}
}

func (l *testLogins) Password(name, password string, _ access.Client) (access.Identity, error) {
	if password != "pw" {
		return access.Identity{}, access.ErrCredentials
	}
	return access.Identity{Name: name}, nil
}

func (l *testLogins) Token(token string, _ access.Client) (access.Identity, error) {
	return access.Identity{Name: access.TokenPrefix + token, Token: &access.Token{
		Expires: time.Now().Add(time.Minute), Scopes: []access.Scope{{Permission: "read", Vhost: "*", Name: "*"}},
	}}, nil
}

// withLogins gives a broker the vhosts / and other, and the administrator root with all rights.
func withLogins(o *Options) {
	table, err := access.Open(access.Options{
		Anonymous: access.AnonymousOptions{Allowed: []string{"kafka"}},
		Store:     o.Store, Vhosts: []string{"/", "other"}, Now: time.Now, AfterFunc: time.AfterFunc,
		Users:       []access.User{{Name: "root", Tags: []string{access.TagAdministrator}}},
		Permissions: []access.Permission{{User: "root", Vhost: "*", Configure: ".*", Write: ".*", Read: ".*"}},
	})
	if err != nil {
		panic(err)
	}
	o.Logins = &testLogins{table: table}
}

func (r *rawConn) authenticate(mechanism, message string) *kmsg.SASLAuthenticateResponse {
	r.t.Helper()
	if code := r.ask(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: mechanism}).(*kmsg.SASLHandshakeResponse).ErrorCode; code != 0 {
		r.t.Fatalf("handshake: error %d", code)
	}
	return r.ask(&kmsg.SASLAuthenticateRequest{Version: 2, SASLAuthBytes: []byte(message)}).(*kmsg.SASLAuthenticateResponse)
}

// as returns a connection that has logged in.
func (b *broker) as(user string) *rawConn {
	b.t.Helper()
	r := b.dial()
	if resp := r.authenticate("PLAIN", "\x00"+user+"\x00pw"); resp.ErrorCode != 0 {
		b.t.Fatalf("login of %s: %s", user, text(resp.ErrorMessage))
	}
	return r
}

func TestNothingIsServedBeforeTheLogin(t *testing.T) {
	t.Parallel()
	inBubble(t, withLogins, func(t *testing.T, b *broker) {
		for _, a := range apis() {
			if r := b.dial(); !isLoginRequest(a.key) {
				r.sendBytes(sized(100, 0, byte(a.key)))
				began := time.Now()
				if r.expectClosed(); time.Since(began) > 0 {
					t.Errorf("the broker waits for the body of %s", kmsg.NameForKey(a.key))
				}
			}
		}
		r := b.dial()
		r.sendBytes(sized(loginBytesMax+1, 0, 36))
		r.expectClosed()
		r, began := b.dial(), time.Now()
		if resp := r.ask(&kmsg.SASLHandshakeRequest{Mechanism: "GSSAPI"}).(*kmsg.SASLHandshakeResponse); resp.ErrorCode != codeUnsupportedSASLMechanism {
			t.Errorf("%+v", resp)
		}
		if r.expectClosed(); time.Since(began) != b.server.opts.Limits.LoginTimeout {
			t.Errorf("closed after %v", time.Since(began))
		}
		for _, message := range []string{"\x00root\x00wrong", "root", "\x00nowhere:root\x00pw", "\x00stranger\x00pw"} {
			r = b.dial()
			if resp := r.authenticate("PLAIN", message); resp.ErrorCode != codeSASLAuthenticationFailed {
				t.Errorf("%q: %+v", message, resp)
			}
			r.expectClosed()
		}
	})
}

func TestOneListenerServesClientsWithAndWithoutSASL(t *testing.T) {
	t.Parallel()
	inBubble(t, func(o *Options) {
		withLogins(o)
		o.Anonymous = func(net.Conn) bool { return true }
	}, func(t *testing.T, b *broker) {
		tp, anonymous, bare := b.topic("orders", nil), b.dial(), b.dial()
		bare.ask(&kmsg.SASLHandshakeRequest{Mechanism: "PLAIN"})
		bare.sendBytes(sized(14, []byte("\x00other:root\x00pw")...))
		if size, err := bare.in.Peek(4); err != nil || string(size) != "\x00\x00\x00\x00" {
			t.Fatalf("the bare answer is %q, %v", size, err)
		}
		bare.in.Discard(4)
		time.Sleep(time.Minute) // neither client has a deadline now
		anonymous.mustProduce(tp, "x")
		if code := bare.fetch(tp, 0).ErrorCode; code != codeUnknownTopicOrPartition {
			t.Errorf("another vhost's topic gives error %d", code)
		}
		if resp := anonymous.ask(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"}).(*kmsg.SASLHandshakeResponse); resp.ErrorCode != codeIllegalSASLState {
			t.Errorf("a late handshake: %+v", resp)
		}
	})
}

func TestATokensSessionLastsUntilItExpiresOrIsRenewed(t *testing.T) {
	t.Parallel()
	inBubble(t, withLogins, func(t *testing.T, b *broker) {
		bearer := func(r *rawConn, name string) *kmsg.SASLAuthenticateResponse {
			return r.authenticate("OAUTHBEARER", "n,,\x01auth=Bearer "+name+"\x01\x01")
		}
		tp, r, changer, began := b.topic("orders", nil), b.dial(), b.dial(), time.Now()
		bearer(changer, "ann")
		if resp := bearer(changer, "bob"); !strings.Contains(text(resp.ErrorMessage), errOtherUser.Error()) {
			t.Errorf("another name: %+v", resp)
		}
		changer.expectClosed()
		for range 3 {
			if resp := bearer(r, "ann"); resp.SessionLifetimeMillis != 60_000 {
				t.Fatalf("%+v", resp)
			}
			began = time.Now()
			time.Sleep(50 * time.Second)
			if code := r.fetch(tp, 0).ErrorCode; code != 0 {
				t.Fatalf("error %d", code)
			}
		}
		if r.expectClosed(); time.Since(began) != time.Minute {
			t.Errorf("closed after %v", time.Since(began))
		}
	})
}

func must(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}
