package stomp

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/protocols/stomp/wire"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const (
	versionsServed = "1.0,1.1,1.2"
	// heartbeatMin is RabbitMQ's shortest interval.
	heartbeatMin = time.Second
	// heartbeatsMissedMax is the number of missed heartbeats after which a client counts as dead.
	// RabbitMQ gives up after two to three.
	heartbeatsMissedMax = 3
)

func (c *connection) connect(f *wire.Frame) error {
	version, err := agreeOnVersion(f)
	if err != nil {
		return err
	}
	incoming, outgoing, err := agreeOnHeartbeats(f)
	if err != nil {
		return err
	}
	if version == wire.V10 { // STOMP 1.0 has no heartbeats, although some clients offer them
		incoming = 0
	}
	c.vhost = topic.DefaultNamespace
	if host := f.Text("host"); host != "" {
		c.vhost = host
		if _, exists := c.s.o.Logins.Table().Vhost(host); !exists {
			c.vhost = wire.Unescape(host)
		}
	}
	c.encoder.Version, c.silence = version, heartbeatsMissedMax*incoming
	if err := c.enter(f.Text("login"), f.Text("passcode"), incoming); err != nil {
		c.s.counts.loginsRefused.Add(1)
		return err
	}
	c.s.counts.connections.Add(1)
	c.holder = c.s.o.Queues.NewHolder(fmt.Sprintf("stomp %v", c.sock.RemoteAddr()), c.timedOut)
	c.parser.Version, c.parser.BodyMax = version, c.s.o.Limits.MessageMax
	c.parser.AllowsUnknown = true // until now, such a line meant a client of another protocol
	c.write(func(b []byte) []byte {
		start := len(b)
		b = c.encoder.Begin(b, wire.Connected)
		b = wire.AppendHeader(b, wire.V10, "server", "Polylog/"+c.s.o.Version) // CONNECTED has no escapes
		b = wire.AppendHeader(b, wire.V10, "session", c.session)
		b = wire.AppendHeader(b, wire.V10, "heart-beat", fmt.Sprintf("%d,%d", outgoing.Milliseconds(), incoming.Milliseconds()))
		b = wire.AppendHeader(b, wire.V10, "version", version.String())
		return c.encoder.End(b, start, nil)
	})
	c.SetSilence(c.silence)
	if outgoing > 0 { // send twice per interval, because some clients give up after a single silent interval
		c.pulse = c.StartPulse(outgoing/2, c.encoder.Heartbeat(), c.publisher.Rest)
	}
	return nil
}

// agreeOnVersion returns the highest version that the client accepts.
func agreeOnVersion(f *wire.Frame) (wire.Version, error) {
	accepted, named := f.Get("accept-version")
	if !named {
		return wire.V10, nil
	}
	for _, v := range []wire.Version{wire.V12, wire.V11, wire.V10} {
		for text := range strings.SplitSeq(string(accepted), ",") {
			if strings.TrimSpace(text) == v.String() {
				return v, nil
			}
		}
	}
	return 0, refuse("Version mismatch", "Supported versions are %s", versionsServed)
}

// agreeOnHeartbeats returns the intervals that the client asks for. 0 means none.
func agreeOnHeartbeats(f *wire.Frame) (incoming, outgoing time.Duration, err error) {
	text, named := f.Get("heart-beat")
	if !named {
		return 0, 0, nil
	}
	interval := func(millis string) time.Duration {
		n, wrong := strconv.ParseUint(strings.TrimSpace(millis), 10, 32)
		if wrong != nil {
			err = refuse(badConnect, "heart-beat is %.40q, but must be two numbers of milliseconds, as in 10000,10000", text)
		}
		if n == 0 {
			return 0
		}
		return max(time.Duration(n)*time.Millisecond, heartbeatMin)
	}
	sends, wants, _ := strings.Cut(string(text), ",")
	incoming, outgoing = interval(sends), interval(wants)
	return incoming, outgoing, err
}

// enter authenticates the client, gives it its permissions in the vhost, and adds it to the list
// that operators see.
func (c *connection) enter(login, passcode string, heartbeat time.Duration) error {
	o := &c.s.o
	id, err := c.authenticate(login, passcode)
	if err != nil {
		return err
	}
	p, err := o.Logins.Table().Enter(id, c.vhost, "")
	if errors.Is(err, access.ErrUndecided) {
		return undecided()
	} else if errors.Is(err, access.ErrNeedsLogin) {
		return needsLogin()
	} else if err != nil {
		return refuse(badConnect, "Virtual host '%.255s' access denied; the 'host' header selects the vhost (default '/')", c.vhost)
	}
	c.Meter = o.Quotas.Meter(id.Name).WithAliases(p)
	c.Adopt(p)
	l := &c.Listed
	l.SetAbout(stream.About{Heartbeat: heartbeat})
	l.Protocol, l.User, l.Vhost, l.Conn = "STOMP "+c.encoder.Version.String(), id.Name, c.vhost, c.sock
	if c.encoder.Mark != nil {
		l.Protocol = "Web " + l.Protocol
	}
	l.Aliases = p.Aliases
	l.Close, l.Channels = c.CloseForOperator, c.describe
	if err = o.Clients.Add(l); err == nil {
		err = o.Clients.OpenChannel(l) // as in RabbitMQ, operators find consumers under channels
	}
	if err != nil {
		return refuse(badConnect, "%v", err)
	}
	return nil
}

func needsLogin() error {
	return refuse(badConnect, "login and passcode are needed (see the broker's setting stomp.anonymous)")
}

func (c *connection) authenticate(login, passcode string) (id access.Identity, err error) {
	o := &c.s.o
	// The frame is in the read buffer, and none of it is needed after the login.
	peek := func() error { _, err := c.in.peek(); return err }
	client := access.Client{Protocol: "stomp", Vhost: c.vhost, Remote: c.sock.RemoteAddr(), Present: func() bool { return c.IsStillConnected(peek) }}
	switch certified := access.CertificateName(c.sock); {
	case certified != "" && passcode == "":
		login = certified
		id, err = o.Logins.Certificate(certified, client)
	case login != "" || passcode != "":
		// RabbitMQ decodes escapes in CONNECT, and the specification does not. Clients follow either.
		user, password := wire.Unescape(login), wire.Unescape(passcode)
		hasEscapes := user != login || password != passcode
		client.LocalOnly = hasEscapes // a directory counts failed logins, so it gets only RabbitMQ's interpretation
		id, err = o.Logins.Password(login, passcode, client)
		if err != nil && !errors.Is(err, access.ErrUndecided) && hasEscapes {
			client.LocalOnly = false
			id, err = o.Logins.Password(user, password, client)
		}
	case o.Anonymous(c.sock):
		return o.Logins.Anonymous(client), nil
	default:
		return id, needsLogin()
	}
	if errors.Is(err, access.ErrUndecided) {
		return id, undecided()
	}
	if err != nil { // the cause is already logged
		return id, &refusal{summary: badConnect, detail: fmt.Sprintf("Access refused for user '%.255s'", login), isLogged: true}
	}
	return id, nil
}
