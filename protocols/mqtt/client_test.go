package mqtt

import (
	"bytes"
	"fmt"
	"math"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/protocols/stream"
)

// client sends exactly the packets that a test names, and acknowledges nothing by itself.
type client struct {
	t       *testing.T
	conn    net.Conn
	version wire.Version
	connack wire.Connack

	mu      sync.Mutex
	inbox   []received
	stalled chan struct{} // the client reads nothing until it is closed
}

// received is a packet of the server. line describes it, like "a/b=hello q1 #1 dup" or "PUBACK #1".
type received struct {
	line       string
	kind       wire.Type
	id         uint16
	publish    wire.Publish
	properties wire.Properties
}

const closed = "closed"

var none wire.Properties

type option func(*wire.Connect)

func with(id wire.PropertyID, n uint32) option {
	return func(p *wire.Connect) { p.Properties = p.Properties.AddInt(id, n) }
}

func lasting(seconds uint32) option {
	return func(p *wire.Connect) {
		p.CleanStart = false
		with(wire.SessionExpiry, seconds)(p)
	}
}

var persistent = lasting(3600)

func clean(p *wire.Connect) { p.CleanStart = true }
func v311(p *wire.Connect)  { p.Version = wire.V311 }
func v31(p *wire.Connect)   { p.Version = wire.V31 }

func keepAlive(seconds uint16) option { return func(p *wire.Connect) { p.KeepAlive = seconds } }

func user(name, password string) option {
	return func(p *wire.Connect) {
		p.HasUserName, p.UserName, p.HasPassword, p.Password = true, []byte(name), true, []byte(password)
	}
}

func will(topic string, delay uint32) option {
	return func(p *wire.Connect) {
		p.HasWill = true
		p.Will = wire.Will{Topic: []byte(topic), Payload: []byte("gone"), QoS: 1, Properties: none.AddInt(wire.WillDelay, delay)}
	}
}

func (b *broker) dial(from net.IP, version wire.Version) *client {
	c := &client{t: b.t, conn: b.pipe(from), version: version}
	go c.read()
	return c
}

// knock sends CONNECT, of version 5 with a clean start unless the options say otherwise.
func (b *broker) knock(id string, options ...option) *client {
	p := wire.Connect{Version: wire.V5, CleanStart: true, ClientID: []byte(id)}
	for _, o := range options {
		o(&p)
	}
	return b.dial(net.IPv6loopback, p.Version).send(&p)
}

// connect is knock for a client that must be accepted.
func (b *broker) connect(id string, options ...option) *client {
	b.t.Helper()
	c := b.knock(id, options...)
	if line := c.await().line; line != "CONNACK" {
		b.t.Fatalf("the answer to CONNECT is %q", line)
	}
	return c
}

func (c *client) read() {
	in, d := stream.NewReader(c.conn, wire.MaxPacketSize), wire.Decoder{Version: c.version, FromServer: true}
	for r := (received{}); r.line != closed; {
		f, err := d.Read(in)
		if r = (received{line: closed}); err == nil {
			r, err = c.describe(f)
		}
		if _, malformed := err.(*wire.Error); malformed {
			c.t.Errorf("the server sent a bad packet: %v", err)
		}
		c.mu.Lock()
		c.inbox = append(c.inbox, r)
		stalled := c.stalled
		c.mu.Unlock()
		if stalled != nil {
			<-stalled
		}
	}
}

// stall makes the client stop reading after its next packet.
func (c *client) stall() (resume func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stalled = make(chan struct{})
	resume = sync.OnceFunc(func() { close(c.stalled) })
	c.t.Cleanup(resume)
	return resume
}

func (c *client) describe(f wire.Frame) (r received, err error) {
	r.kind, r.line = f.Type, f.Type.String()
	var code wire.Code
	switch f.Type {
	case wire.PUBLISH:
		p := &r.publish
		err = p.Decode(f)
		p.Topic, p.Payload = bytes.Clone(p.Topic), bytes.Clone(p.Payload)
		r.line, r.id, r.properties = describePublish(p), p.PacketID, p.Properties
	case wire.CONNACK:
		err = c.connack.Decode(f)
		c.connack.Properties = bytes.Clone(c.connack.Properties)
		code, r.properties = c.connack.Code, c.connack.Properties
	case wire.PUBACK, wire.PUBREC, wire.PUBREL, wire.PUBCOMP:
		var p wire.Ack
		err = p.Decode(f)
		r.line, r.id, code, r.properties = fmt.Sprintf("%v #%d", f.Type, p.PacketID), p.PacketID, p.Code, p.Properties
	case wire.SUBACK:
		var p wire.Suback
		err = p.Decode(f)
		r.line, r.properties = r.line+describeCodes(p.Codes...), p.Properties
	case wire.UNSUBACK:
		var p wire.Unsuback
		err = p.Decode(f)
		r.line += describeCodes(p.Codes...)
	case wire.DISCONNECT:
		var p wire.Disconnect
		err = p.Decode(f)
		code, r.properties = p.Code, p.Properties
	case wire.AUTH:
		var p wire.Auth
		err = p.Decode(f)
		code, r.properties = p.Code, p.Properties
	}
	if r.properties = bytes.Clone(r.properties); code != wire.Success {
		r.line += describeCodes(code)
	}
	return r, err
}

func describeCodes(codes ...wire.Code) (s string) {
	for _, code := range codes {
		s += fmt.Sprintf(" %02X", byte(code))
	}
	return s
}

func describePublish(p *wire.Publish) string {
	s := fmt.Sprintf("%s=%.20s", p.Topic, p.Payload)
	if p.QoS > 0 {
		s += fmt.Sprintf(" q%d #%d", p.QoS, p.PacketID)
	}
	if p.Dup {
		s += " dup"
	}
	if p.Retain {
		s += " retain"
	}
	names := map[wire.PropertyID]string{wire.MessageExpiry: "expiry", wire.SubscriptionIdentifier: "sub", wire.TopicAlias: "alias"}
	for property := range p.Properties.All() {
		if name := names[property.ID]; name != "" {
			s += fmt.Sprintf(" %s:%d", name, property.Int)
		}
	}
	return s
}

// raw is bytes that are sent as they are.
type raw string

func (r raw) Append(b []byte, _ wire.Version) []byte { return append(b, r...) }

const ping = raw("\xc0\x00")

func (c *client) send(packets ...packet) *client {
	var b []byte
	for _, p := range packets {
		b = p.Append(b, c.version)
	}
	if len(b) > 0 {
		_, _ = c.conn.Write(b) // the inbox shows whether the server has closed
	}
	return c
}

// await returns the next packet, and lets time pass for it.
func (c *client) await() received {
	c.t.Helper()
	for range 1000 {
		if rs := c.takeUpTo(1); len(rs) > 0 {
			return rs[0]
		}
		time.Sleep(10 * time.Millisecond)
	}
	c.t.Fatal("no packet comes")
	return received{}
}

// take returns all packets that come before the broker is at rest.
func (c *client) take() []received { return c.takeUpTo(math.MaxInt) }

func (c *client) takeUpTo(n int) []received {
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	rs := c.inbox[:min(n, len(c.inbox))]
	c.inbox = c.inbox[len(rs):]
	return rs
}

// expect checks that exactly these packets come.
func (c *client) expect(want ...string) []received {
	c.t.Helper()
	var got []string
	rs := c.take()
	for _, r := range rs {
		got = append(got, r.line)
	}
	if !slices.Equal(got, want) {
		c.t.Fatalf("got  %q\nwant %q", got, want)
	}
	return rs
}

// drain acknowledges QoS 1 messages until no more come, and returns all payloads.
func (c *client) drain() (payloads []string) {
	for rs := c.take(); len(rs) > 0; rs = c.take() {
		var acks []packet
		for _, r := range rs {
			if payloads = append(payloads, string(r.publish.Payload)); r.publish.QoS == 1 {
				acks = append(acks, ack(wire.PUBACK, r.id))
			}
		}
		c.send(acks...)
	}
	return payloads
}

func ack(kind wire.Type, id uint16) *wire.Ack { return &wire.Ack{Type: kind, PacketID: id} }

// msg makes a PUBLISH of "topic=payload" with the packet identifier 1.
func msg(text string, qos byte, properties ...byte) *wire.Publish {
	topic, payload, _ := strings.Cut(text, "=")
	return &wire.Publish{Topic: []byte(topic), Payload: []byte(payload), QoS: qos, PacketID: 1, Properties: properties}
}

func retained(p *wire.Publish) *wire.Publish {
	p.Retain = true
	return p
}

func subscription(qos byte, filters ...string) *wire.Subscribe {
	p := &wire.Subscribe{PacketID: 1}
	for _, f := range filters {
		p.Subscriptions = append(p.Subscriptions, wire.Subscription{Filter: []byte(f), QoS: qos})
	}
	return p
}

func unsubscription(filters string) *wire.Unsubscribe {
	return &wire.Unsubscribe{PacketID: 1, Filters: bytes.Fields([]byte(filters))}
}

func (c *client) subscribe(filter string, qos byte) *client {
	c.t.Helper()
	return c.subscribeWith(filter, wire.Subscription{QoS: qos})
}

func (c *client) subscribeWith(filter string, s wire.Subscription, properties ...byte) *client {
	c.t.Helper()
	s.Filter = []byte(filter)
	c.send(&wire.Subscribe{PacketID: 1, Subscriptions: []wire.Subscription{s}, Properties: properties})
	equal(c.t, "the answer to SUBSCRIBE", c.await().line, "SUBACK"+describeCodes(wire.Code(s.QoS)))
	return c
}

// drop ends the connection without DISCONNECT.
func (c *client) drop() {
	c.conn.Close()
	synctest.Wait()
}

// publish publishes messages with a client of its own.
func (b *broker) publish(messages ...*wire.Publish) {
	b.t.Helper()
	var packets []packet
	for _, m := range messages {
		if packets = append(packets, m); m.QoS == 2 {
			packets = append(packets, ack(wire.PUBREL, m.PacketID))
		}
	}
	before := b.sessions.Stats().Published
	c := b.connect("").send(packets...)
	synctest.Wait()
	c.drop()
	equal(b.t, "messages stored", b.sessions.Stats().Published-before, int64(len(messages)))
}

// series returns n messages, made of a format with their number.
func series(format string, qos byte, n int) (messages []*wire.Publish) {
	for i := range n {
		messages = append(messages, msg(fmt.Sprintf(format, i), qos))
	}
	return messages
}

// expectSeries checks that the payloads begin with the numbers from 0 to n-1, in order.
func expectSeries(t *testing.T, payloads []string, n int) {
	t.Helper()
	equal(t, "messages", len(payloads), n)
	for i, p := range payloads {
		equal(t, "payload", strings.TrimSpace(p), fmt.Sprint(i))
	}
}
