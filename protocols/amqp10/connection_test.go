package amqp10

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

func TestLoginsAndVhosts(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.permit("ann", ".*", ".*", ".*")
	ann := amqp.SASLTypePlain("ann", "sesame")
	for _, o := range []*amqp.ConnOptions{nil, {SASLType: amqp.SASLTypeAnonymous()}, {SASLType: ann}, {SASLType: ann, HostName: "vhost:/"}} {
		c, err := b.tryDial(o)
		b.check(err)
		if b.begin(c); c.Properties()["version"] != dialectVersion || c.Properties()["node"] != "n1" {
			t.Errorf("the properties are %v", c.Properties())
		}
	}
	if _, err := b.tryDial(&amqp.ConnOptions{SASLType: amqp.SASLTypePlain("ann", "wrong")}); err == nil {
		t.Error("a wrong password was admitted")
	}
	c, err := b.tryDial(&amqp.ConnOptions{SASLType: ann, HostName: "vhost:other"})
	b.check(err) // the refusal follows the open
	<-c.Done()
	b.refused(c.Err(), wire.UnauthorizedAccess)

	_, err = b.table.SetUser(b.ctx, "test", access.GuestName, func(u *access.User, _ bool) error {
		u.Hash = ""
		return nil
	})
	b.check(err)
	for _, o := range []*amqp.ConnOptions{nil, {SASLType: amqp.SASLTypeAnonymous()}} {
		if _, err := b.tryDial(o); err == nil {
			t.Error("a client without credentials was admitted although guest has lost its password")
		}
	}
}

func TestPlainWithoutAnInitialResponseIsChallenged(t *testing.T) {
	t.Parallel()
	p := startBroker(t).connect()
	p.raw([]byte(wire.HeaderSASL))
	p.header(wire.HeaderSASL)
	expect[*wire.SASLMechanisms](p)
	p.send(&wire.SASLInit{Mechanism: "PLAIN"})
	expect[*wire.SASLChallenge](p)
	p.send(&wire.SASLResponse{Response: []byte("\x00guest\x00guest")})
	if o := expect[*wire.SASLOutcome](p); o.Code != wire.SASLOK {
		t.Errorf("the outcome is %d", o.Code)
	}
}

func TestLimitsOfTheRegistryRefuseConnectionsAndSessions(t *testing.T) {
	t.Parallel()
	b := startBroker(t, func(o *Options) {
		o.Clients.Admit = func(_ *stream.Client, _ bool, here stream.Counts) error {
			if here.UserConnections > 1 || here.UserChannels > 1 {
				return errors.New("the limit is reached")
			}
			return nil
		}
	})
	first := b.dial()
	b.check(b.begin(first).Close(b.ctx))
	b.begin(first)
	second := b.dial()
	<-second.Done()
	b.refused(second.Err(), wire.ResourceLimitExceeded)
	_, err := first.NewSession(b.ctx, nil)
	b.refused(err, wire.ResourceLimitExceeded)
}

func TestRevokedRightsEndLinksAndConnections(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.declare("a", nil)
	b.declare("b", nil)
	b.permit("ann", "", "^amq.default$", "")
	b.allowPut("ann", "b")
	c := b.dialAs("ann")
	s := b.begin(c)
	toA, toB := b.sender(s, "/queues/a"), b.sender(s, "/queues/b")
	b.permit("ann", "", "", "")
	seed.Await(t, "the link to a is detached", func() bool { return b.server.Stats().Links == 1 })
	b.check(toB.Send(b.ctx, amqp.NewMessage(nil), nil))
	b.refused(toA.Send(b.ctx, amqp.NewMessage(nil), nil), wire.UnauthorizedAccess)

	b.check(b.table.DeleteUser(b.ctx, "test", "ann"))
	<-c.Done()
	b.refused(c.Err(), wire.ConnectionForced)
}

func TestDrainTellsOutcomesBeforeItCloses(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.declare("q", nil)
	p := b.peer()
	p.attachSender(0, targetAt("/queues/q"))
	p.transfer(wire.Transfer{}, dataSection("last"))
	seed.Await(t, "the message is taken", func() bool { return b.server.Stats().Published == 1 })
	drained := make(chan error)
	go func() { drained <- b.server.Drain(context.Background()) }()
	if d := expect[*wire.Disposition](p); d.State.Kind != wire.Accepted {
		t.Errorf("the outcome is %+v", d.State)
	}
	p.reported(expect[*wire.Close](p).Error, wire.ConnectionForced)
	p.send(&wire.Close{})
	p.sock.Close()
	b.check(<-drained)
}

func TestIdleTimeoutsInBothDirections(t *testing.T) {
	t.Parallel()
	b := startBroker(t, func(o *Options) { o.Limits.Heartbeat = 20 * time.Millisecond })
	open := wire.AppendFrame([]byte(wire.HeaderAMQP), 0, &wire.Open{ContainerID: "c", MaxFrameSize: 512, IdleTimeout: 50})
	p := b.connect()
	p.raw(open)
	io.Copy(io.Discard, p.in)
	if n := b.server.Stats().HeartbeatsMissed; n != 1 {
		t.Errorf("%d connections were closed for their silence", n)
	}

	p = startBroker(t).connect()
	p.raw(open)
	p.header(wire.HeaderAMQP)
	expect[*wire.Open](p)
	if f := p.next(); f != nil {
		t.Errorf("got %T instead of an empty frame", f)
	}
}

func TestMalformedFramesCloseOnlyTheirConnection(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.declare("q", nil)
	bystander := b.sender(b.session(), "/queues/q")
	deep := append(bytes.Repeat([]byte{0}, 50_000), bytes.Repeat([]byte{0x40}, 50_001)...)
	for name, c := range map[string]struct {
		bytes     []byte
		condition string
	}{
		"huge frame":   {append(binary.BigEndian.AppendUint32(nil, 1<<31), 2, 0, 0, 0), wire.FramingError},
		"SASL frame":   {wire.AppendFrame(nil, 0, &wire.SASLResponse{}), wire.FramingError},
		"high channel": {wire.AppendFrame(nil, 10, &wire.Begin{}), wire.FramingError},
		"no session":   {wire.AppendFrame(nil, 3, &wire.End{}), wire.IllegalState},
		"second begin": {wire.AppendFrame(nil, 0, &wire.Begin{}), wire.IllegalState},
		"deep nesting": {frameOf(deep), wire.DecodeError},
		"huge count":   {frameOf([]byte("\x00\x53\x12\xd0\x00\x00\x00\x05\xff\xff\xff\xff\x40")), wire.DecodeError},
		"huge array":   {frameOf([]byte("\x00\x53\x12\xf0\x00\x00\x00\x05\xff\xff\xff\xff\x40")), wire.DecodeError},
	} {
		p := b.peer()
		p.raw(c.bytes)
		if e := expect[*wire.Close](p).Error; e == nil || e.Condition != c.condition {
			t.Errorf("%s: got %v, want %s", name, e, c.condition)
		}
		p.sock.Close()
	}
	b.check(bystander.Send(b.ctx, amqp.NewMessage(nil), nil))
}

func TestMisusedHandlesEndOnlyTheirSession(t *testing.T) {
	t.Parallel()
	p := startBroker(t).peer()
	for _, c := range []struct {
		frame     wire.Performative
		condition string
	}{
		{&wire.Detach{Handle: 7}, wire.UnattachedHandle},
		{&wire.Transfer{Handle: 7}, wire.UnattachedHandle},
		{&wire.Attach{Name: "again"}, wire.HandleInUse},
		{&wire.Attach{Name: "high", Handle: handleMax + 1}, wire.FramingError},
	} {
		p.attachSender(0, targetAt(""))
		p.send(c.frame)
		p.reported(expect[*wire.End](p).Error, c.condition)
		p.transfer(wire.Transfer{}, dataSection("crosses the end"))
		p.send(&wire.End{})
		p.send(&wire.Begin{HandleMax: 1 << 20})
		expect[*wire.Begin](p)
	}
}

func TestClientThatNeverReadsIsClosed(t *testing.T) {
	t.Parallel()
	b := startBroker(t, func(o *Options) {
		o.Limits = Limits{WriteBytes: 64 << 10, WriteTimeout: 50 * time.Millisecond, Heartbeat: -1}
	})
	p := b.connect()
	open := wire.AppendFrame([]byte(wire.HeaderAMQP), 0, &wire.Open{ContainerID: "c", MaxFrameSize: 1 << 20})
	p.raw(wire.AppendFrame(open, 0, &wire.Begin{}))
	attach := &wire.Attach{Name: strings.Repeat("n", 100<<10), Target: targetAt("")}
	frames := wire.AppendFrame(wire.AppendFrame(nil, 0, attach), 0, &wire.Detach{Closed: true})
	for sent := 0; ; sent += len(frames) {
		if _, err := p.sock.Write(frames); err != nil {
			break
		}
		if sent > 256<<20 {
			t.Fatal("the broker reads on, although its answers pile up")
		}
	}
	seed.Await(t, "the client counts as slow", func() bool { return b.server.Stats().SlowClients == 1 })
}

// undecided are logins whose issuer is down.
type undecided struct{ access.Logins }

func (undecided) Password(string, string, access.Client) (access.Identity, error) {
	return access.Identity{}, access.ErrUndecided
}

func TestOnlyALoginThatCannotBeCheckedIsToldToTryAgain(t *testing.T) {
	t.Parallel()
	for want, b := range map[uint8]*broker{
		wire.SASLAuth:    startBroker(t),
		wire.SASLSysTemp: startBroker(t, func(o *Options) { o.Logins = undecided{o.Logins} }),
	} {
		p := b.connect()
		p.raw([]byte(wire.HeaderSASL))
		p.header(wire.HeaderSASL)
		expect[*wire.SASLMechanisms](p)
		p.send(&wire.SASLInit{Mechanism: "PLAIN", Response: []byte("\x00ann\x00token")})
		if got := expect[*wire.SASLOutcome](p).Code; got != want {
			t.Errorf("the outcome is %d, want %d", got, want)
		}
		p.sock.Close()
	}
}

func TestProtonIsRefusedAVhostWithoutAClose(t *testing.T) {
	t.Parallel()
	p := startBroker(t).connect()
	p.raw([]byte(wire.HeaderAMQP))
	p.header(wire.HeaderAMQP)
	p.send(&wire.Open{ContainerID: "python", Hostname: "vhost:missing", MaxFrameSize: 32768, ChannelMax: 32767})
	if rest, err := io.ReadAll(p.in); len(rest) > 0 || err != nil {
		t.Errorf("got %q, %v; want the end of the socket", rest, err)
	}
}
