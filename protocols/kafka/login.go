package kafka

import (
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// One listener serves clients with and without SASL. A client that sends SaslHandshake before any
// other request but ApiVersions logs in with it. Any other client is admitted at its first such
// request: by its certificate, or as anonymous.

// loginBytesMax bounds a request before the login. It is enough for a token of 64 KiB.
const loginBytesMax = 72 << 10

// account identifies a client's user. It does not change once the client has logged in.
type account struct{ vhost, user string }

// login is the state of a connection's login. The reading goroutine owns all fields except
// principal.
type login struct {
	principal atomic.Pointer[access.Principal] // nil before the login; re-authentication replaces it
	withSASL  bool
	exchange  saslExchange // the SASL exchange in progress, or nil
	bare      bool         // the exchange's messages have no Kafka headers (SaslHandshake v0)
	deadline  *time.Timer  // ends the connection if the login takes too long; may be nil
	unwatch   func()       // may be nil
	failure   error        // ends the connection once the error response is sent
}

// loginError ends the connection of a client that has not logged in. The error is already logged.
type loginError struct{ error }

// isLoginRequest reports whether a request is served before the login.
func isLoginRequest(key int16) bool {
	return key == int16(kmsg.ApiVersions) || key == int16(kmsg.SASLHandshake) || key == int16(kmsg.SASLAuthenticate)
}

func (c *connection) principal() *access.Principal { return c.login.principal.Load() }

func (c *connection) isAnonymous() bool {
	return c.server.opts.Logins == nil || c.principal().Identity().Anonymous
}

// expectLogin starts the deadline for a client that cannot be admitted without SASL. Other clients
// may stay idle, as they could before there were logins.
func (c *connection) expectLogin() {
	o := &c.server.opts
	if o.Logins == nil || access.CertificateName(c.net) != "" {
		return
	}
	if !o.Anonymous(c.net) || !o.Logins.Table().MayEnter(o.Logins.Anonymous(c.client()), o.Vhost(c.net)) {
		c.startDeadline()
	}
}

func (c *connection) startDeadline() {
	if limit := c.server.opts.Limits.LoginTimeout; c.login.deadline == nil {
		c.login.deadline = time.AfterFunc(limit, func() { c.fail(fmt.Errorf("no login within %v", limit)) })
	}
}

// stopWatching stops the deadline, and the watch on the principal's permissions.
func (l *login) stopWatching() {
	if l.deadline != nil {
		l.deadline.Stop()
	}
	if l.unwatch != nil {
		l.unwatch()
	}
	l.deadline, l.unwatch = nil, nil
}

// requireLogin runs before a request is read. It admits a client that does not use SASL.
func (c *connection) requireLogin(key int16) error {
	switch {
	case isLoginRequest(key):
		return nil
	case c.login.exchange != nil:
		return requestErrorf("unexpected request (API key %d) during SASL authentication", key)
	case c.principal() != nil:
		return nil
	}
	o, vhost := &c.server.opts, c.server.opts.Vhost(c.net)
	if o.Logins == nil {
		return c.become(access.Unrestricted(access.AnonymousName, vhost))
	}
	id, err := o.Logins.Anonymous(c.client()), error(nil)
	if name := access.CertificateName(c.net); name != "" {
		id, err = o.Logins.Certificate(name, c.client())
	} else if !o.Anonymous(c.net) {
		err = errNeedsLogin
		o.Logins.Table().LogRefusedIdentity(id, err)
	}
	if err == nil {
		err = c.enter(id, vhost)
	}
	if err != nil {
		return &loginError{err}
	}
	return nil
}

var (
	errNeedsLogin = errors.New("this Kafka client must log in with SASL or a certificate (see the setting kafka.anonymous)")
	errOtherUser  = errors.New("a connection must re-authenticate as the same user, in the same vhost")
)

// enter gives the connection the permissions of an identity in a vhost.
func (c *connection) enter(id access.Identity, vhost string) error {
	table := c.server.opts.Logins.Table()
	if c.principal() != nil && c.account != (account{vhost, id.Name}) {
		table.LogRefusedIdentity(id, errOtherUser)
		return errOtherUser
	}
	p, err := table.Enter(id, vhost, "")
	if err != nil {
		return err
	}
	return c.become(p)
}

func (c *connection) become(p *access.Principal) error {
	if c.principal() == nil {
		if err := c.register(p); err != nil {
			return err
		}
		c.namespace, c.account = p.Vhost(), account{p.Vhost(), p.Name()}
	}
	c.login.stopWatching()
	c.login.principal.Store(p)
	if c.server.opts.Logins != nil {
		c.login.unwatch = p.Watch(c.reviewSoon)
		c.reviewSoon() // a change may have happened before Watch, and a new token may grant less
	}
	return nil
}

func (c *connection) client() access.Client {
	return access.Client{Protocol: "kafka", Remote: c.net.RemoteAddr(), Present: c.isPresent}
}

// isPresent reports whether the client is still connected after its login has waited.
func (c *connection) isPresent() bool {
	c.deadline = time.Time{} // the next read sets it again
	c.net.SetReadDeadline(time.Now().Add(stream.PresenceWait))
	_, err := c.in.Peek(1)
	return c.ctx.Err() == nil && (err == nil || errors.Is(err, os.ErrDeadlineExceeded))
}
