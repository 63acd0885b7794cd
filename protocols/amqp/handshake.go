package amqp

import (
	"bytes"
	"errors"
	"fmt"
	"runtime"
	"time"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/protocols/amqp/queueinfo"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// nameShown is how many bytes of a client's connection name are logged.
const nameShown = 100

// errRefused means that the client was refused too early in the handshake for a clean close.
var errRefused = errors.New("the client was refused")

// handshake runs the connection from its first byte to connection.open-ok (4.2.2, 2.2.4).
func (c *connection) handshake() error {
	c.sock.SetReadDeadline(time.Now().Add(c.s.limits.HandshakeTimeout)) // the read fails too
	if err := c.version(); err != nil {
		return err
	}
	c.write(&wire.ConnectionStart{
		VersionMinor: 9, ServerProperties: c.s.properties(), Mechanisms: []byte(c.mechanisms()), Locales: []byte("en_US"),
	})
	var start wire.ConnectionStartOk
	if err := c.await(&start); err != nil {
		return err
	}
	if err := c.login(&start); err != nil {
		return err
	}
	if err := c.tune(); err != nil {
		return err
	}
	var open wire.ConnectionOpen
	if err := c.await(&open); err != nil {
		return err
	}
	c.vhost = string(open.VirtualHost)
	if err := c.enter(c.identity); err != nil {
		c.s.counts.loginsRefused.Add(1)
		if errors.Is(err, access.ErrUndecided) {
			return explainIf(err, wire.ConnectionOpenID)
		}
		return explainIf(raise(wire.NotAllowed, "%v", err), wire.ConnectionOpenID)
	}
	if err := c.register(); err != nil {
		c.StopWatchingRights()
		return explainIf(raise(wire.NotAllowed, "%v", err), wire.ConnectionOpenID)
	}
	c.opened = true
	c.write(&wire.ConnectionOpenOk{})
	return nil
}

// version10 is the suffix of AMQP 1.0's protocol headers.
const version10 = "\x01\x00\x00"

// version reads the protocol header. A client with an unsupported version of AMQP gets the header
// of 0-9-1 in reply. A client that does not speak AMQP gets no reply.
func (c *connection) version() error {
	got, err := c.frames.Raw(len(wire.Header0091))
	if err != nil {
		return err
	}
	switch {
	case string(got) == wire.Header0091, string(got) == wire.Header09:
		return nil
	case string(got[:4]) == wire.Header0091[:4] && string(got[5:]) == version10 && c.s.o.HandOver != nil:
		c.handedOver = bytes.Clone(got)
		c.in.SetMax(c.in.Buffered())
		rest, _ := c.in.Take(c.in.Buffered()) // this reads only buffered bytes, so it cannot fail
		c.handedOver = append(c.handedOver, rest...)
		return errRefused
	case string(got[:4]) == wire.Header0091[:4]:
		c.out.Write([]byte(wire.Header0091))
		return fmt.Errorf("%w: it asked for protocol version %d-%d-%d-%d instead of 0-9-1", errRefused, got[4], got[5], got[6], got[7])
	}
	return fmt.Errorf("its first bytes are not an AMQP header: %q", got)
}

// await reads the method that must come next.
func (c *connection) await(m wire.Method) error {
	for {
		f, err := c.frames.Next()
		switch {
		case err != nil:
			if errtype.Is[*wire.FrameError](err) {
				return explain(err)
			}
			return err
		case f.Type == wire.FrameHeartbeat:
			continue
		case f.Type != wire.FrameMethod || f.Channel != 0:
			return raise(wire.UnexpectedFrame, "unexpected frame of type %d on channel %d; expected %v", f.Type, f.Channel, m.ID())
		}
		id, args, err := wire.SplitMethod(f.Payload)
		switch {
		case err != nil:
			return explain(err)
		case id == wire.ConnectionCloseID:
			return errClosed
		case id != m.ID():
			return explainIf(raise(wire.CommandInvalid, "received %v, expected %v", id, m.ID()), id)
		}
		if err := m.Decode(args); err != nil {
			return explainIf(err, id)
		}
		return nil
	}
}

func (c *connection) login(start *wire.ConnectionStartOk) error {
	properties, _, err := message.ParseTable(start.ClientProperties)
	if err != nil {
		return explainIf(err, wire.ConnectionStartOkID)
	}
	if v, ok := properties.Get("capabilities"); ok {
		can, _ := v.Table()
		has := func(name string) bool {
			v, _ := can.Get(name)
			b, _ := v.Bool()
			return b
		}
		c.can = capabilities{has("consumer_cancel_notify"), has("connection.blocked"), has("authentication_failure_close")}
	}
	about := stream.About{Properties: properties.Bytes()}
	if v, ok := properties.Get("connection_name"); ok {
		if name, ok := v.Text(); ok {
			c.Name += fmt.Sprintf(" (%.*q)", nameShown, name)
			about.Name = string(name)
		}
	}
	c.Listed.SetAbout(about)
	return c.authenticate(string(start.Mechanism), start.Response)
}

func (c *connection) isPresent() bool { return c.IsStillConnected(c.frames.Await) }

// tune negotiates the limits. Each is the lower of both sides' offers, where 0 means no limit
// (4.2.3, 4.9). As in RabbitMQ, the client chooses the heartbeat.
func (c *connection) tune() error {
	l := &c.s.limits
	c.write(&wire.ConnectionTune{ChannelMax: uint16(l.ChannelMax), FrameMax: uint32(l.FrameMax), Heartbeat: uint16(l.Heartbeat / time.Second)})
	var ok wire.ConnectionTuneOk
	if err := c.await(&ok); err != nil {
		return err
	}
	if ok.FrameMax != 0 && ok.FrameMax < wire.FrameMin {
		return explainIf(raise(wire.NotAllowed, "negotiated frame_max = %d is lower than the minimum allowed value (%d)", ok.FrameMax, wire.FrameMin),
			wire.ConnectionTuneOkID)
	}
	c.channelMax, c.frameMax = uint16(l.ChannelMax), l.FrameMax
	if ok.ChannelMax != 0 {
		c.channelMax = min(c.channelMax, ok.ChannelMax)
	}
	if ok.FrameMax != 0 {
		c.frameMax = int(min(uint32(c.frameMax), ok.FrameMax))
	}
	// amqpstorm, rabbitpy and rabbitmq-client fill a frame's payload to frame-max. RabbitMQ allows it.
	c.frames.SetMax(c.frameMax + wire.FrameOverhead)
	heartbeat := time.Duration(ok.Heartbeat) * time.Second
	if heartbeat > 0 {
		c.pulse = c.startPulse(heartbeat)
	}
	c.heartbeat = heartbeat
	return nil
}

// capabilitiesServed lists the supported extensions under RabbitMQ's names. They are announced to
// clients.
var capabilitiesServed = []string{
	"publisher_confirms", "basic.nack", "consumer_cancel_notify", "connection.blocked", "authentication_failure_close", "per_consumer_qos",
	"exchange_exchange_bindings", "direct_reply_to", "consumer_priorities",
}

// Clients choose their behaviour by product and version, so these two name the dialect that the
// broker speaks (docs/internals/amqp.md#the-dialect).
const (
	dialectProduct = "RabbitMQ"
	dialectVersion = "3.13.0"
)

func (s *Server) properties() []byte {
	var b message.TableBuilder
	b.OpenTable("capabilities")
	for _, name := range capabilitiesServed {
		b.Bool(name, true)
	}
	b.Close()
	b.Text("cluster_name", s.o.Node)
	b.Text("product", dialectProduct)
	b.Text("version", dialectVersion)
	b.Text("polylog_version", s.o.Version)
	b.Bool(queueinfo.Property, true)
	b.Text("platform", "Polylog "+s.o.Version+" on "+runtime.Version())
	b.Text("copyright", "The Polylog authors")
	b.Text("information", "This is Polylog, which speaks RabbitMQ's dialect. Licensed under the Apache License 2.0")
	t, err := b.Table()
	if err != nil {
		panic("amqp: the server's properties are not a valid table: " + err.Error()) // the names and values are short constants
	}
	return t.Bytes()
}
