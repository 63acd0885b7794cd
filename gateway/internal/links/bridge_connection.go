package links

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/viewlayer/session"
)

const (
	// inFlightMax is what cloud services allow, which MQTT 3.1.1 cannot tell.
	inFlightMax = 100
	// filtersAtOnce is what they allow in one SUBSCRIBE.
	filtersAtOnce = 8
	readBytes     = 32 << 10
	// slashesMax is what Mosquitto allows in a topic. With 3.1.1 it would just hang up.
	slashesMax = 200
	// blamesMax is after how many connections that a message has ended it counts as undeliverable.
	blamesMax = 3
)

// unwelcome says that the remote has not accepted the form of CONNECT.
type unwelcome struct{ error }

// connection is the remote end of a bridge. One goroutine reads it, and another sends messages.
type connection struct {
	socket  net.Conn
	at      uri
	decoder wire.Decoder
	buffer  []byte // read and not decoded

	keepAlive         time.Duration
	window, packetMax int
	qosMax            uint8
	retains           bool

	writing sync.Mutex

	mu      sync.Mutex
	sent    []*outgoing // and not confirmed, in order
	refused []*outgoing // wait for another try
	holdsUp bool        // no message may pass those
	isOpen  bool        // the remote has granted the subscriptions
	lastID  uint16
	last    string // describes the last packet that was sent, without pings and acknowledgements
}

// dialBridge returns a connection to the first remote that accepts one.
func (a *attempt) dialBridge(ctx context.Context, isPrivate, isClean bool) (c *connection, first error) {
	for _, u := range a.to.uris {
		c = &connection{at: u, decoder: wire.Decoder{Version: a.bridge.version, FromServer: true, MaxSize: record.MaxBatchSize}}
		err := c.open(ctx, a, isPrivate, isClean)
		if err == nil {
			return c, nil
		}
		if !errors.As(err, new(unlistedError)) {
			err = fmt.Errorf("%s: %w", u.shown, err)
		}
		first = cmp.Or(first, err)
	}
	return nil, first
}

func (c *connection) open(ctx context.Context, a *attempt, isPrivate, isClean bool) (err error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	if c.socket, err = a.runner.dial(ctx, c.at); err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { c.socket.Close() })()
	b := a.bridge
	p := wire.Connect{
		Bridge: isPrivate && b.version == wire.V311, CleanStart: isClean, KeepAlive: b.keepAlive, ClientID: []byte(cmp.Or(b.clientID, "polylog"+a.ID)),
		HasUserName: c.at.user != "", UserName: []byte(c.at.user), HasPassword: c.at.user != "" && c.at.password != "", Password: []byte(c.at.password),
	}
	if !isClean {
		p.Properties = p.Properties.AddInt(wire.SessionExpiry, session.Forever)
	}
	c.keepAlive, c.window, c.packetMax, c.qosMax, c.retains = time.Duration(b.keepAlive)*time.Second, inFlightMax, b.packetMax, 1, true
	if err = c.write(p.Append(nil, b.version)); err == nil {
		err = c.awaitConnack()
	}
	if ctx.Err() != nil {
		err = errors.New("it does not answer CONNECT")
	}
	if err != nil {
		c.socket.Close()
	}
	return err
}

func (c *connection) awaitConnack() error {
	f, err := c.next()
	if err != nil {
		return unwelcome{fmt.Errorf("it has ended the connection after CONNECT: %w", err)}
	}
	var ack wire.Connack
	if f.Type != wire.CONNACK {
		return fmt.Errorf("it has answered CONNECT with %v", f.Type)
	}
	if err := ack.Decode(f); err != nil {
		return err
	}
	if err := fmt.Errorf("it refuses the connection: %s", explainCode(ack.Code, ack.Properties)); ack.Code == wire.UnsupportedProtocolVersion {
		return unwelcome{err}
	} else if ack.Code.Failed() {
		return err
	}
	for p := range ack.Properties.All() {
		switch p.ID {
		case wire.ReceiveMaximum:
			c.window = min(int(p.Int), heldMax)
		case wire.MaximumPacketSize:
			c.packetMax = min(c.packetMax, int(p.Int))
		case wire.MaximumQoS:
			c.qosMax = uint8(min(p.Int, 1))
		case wire.RetainAvailable:
			c.retains = p.Int == 1
		case wire.ServerKeepAlive:
			c.keepAlive = cmp.Or(time.Duration(p.Int)*time.Second, c.keepAlive)
		}
	}
	return nil
}

func explainCode(code wire.Code, ps wire.Properties) string {
	if text, has := ps.Bytes(wire.ReasonString); has {
		return fmt.Sprintf("%v (%.200s)", code, text)
	}
	return code.String()
}

// write gives up when the remote takes nothing for as long as it may be silent.
func (c *connection) write(packets []byte) error {
	c.writing.Lock()
	defer c.writing.Unlock()
	for piece := range slices.Chunk(packets, readBytes) {
		_ = c.socket.SetWriteDeadline(time.Now().Add(2 * c.keepAlive)) // the write tells of a closed socket
		if _, err := c.socket.Write(piece); err != nil {
			return err
		}
	}
	return nil
}

func (c *connection) quit() {
	_ = c.write(new(wire.Disconnect).Append(nil, c.decoder.Version)) // the connection ends anyway
	c.socket.Close()
}

// buffered returns the next packet if it has been read whole. It stays valid, because the buffer is
// never overwritten.
func (c *connection) buffered() (f wire.Frame, missing int, err error) {
	f, size, err := c.decoder.Split(c.buffer)
	if err != nil || size > len(c.buffer) {
		return f, max(size-len(c.buffer), 1), err
	}
	c.buffer = c.buffer[size:]
	return f, 0, nil
}

func (c *connection) next() (wire.Frame, error) {
	for {
		f, missing, err := c.buffered()
		if err != nil || missing == 0 {
			return f, err
		}
		if cap(c.buffer)-len(c.buffer) < missing {
			c.buffer = append(make([]byte, 0, len(c.buffer)+max(missing, readBytes)), c.buffer...)
		}
		_ = c.socket.SetReadDeadline(time.Now().Add(3 * c.keepAlive / 2)) // the read tells of a closed socket
		n, err := c.socket.Read(c.buffer[len(c.buffer):cap(c.buffer)])
		c.buffer = c.buffer[:len(c.buffer)+n]
		if n == 0 && err != nil {
			return f, err
		}
	}
}

// connect carries messages over one connection, and returns why it has ended.
func (s *bridged) connect(ctx context.Context, isPrivate bool) error {
	a := s.a
	c, err := a.dialBridge(ctx, isPrivate, !a.bridge.keepsSession())
	if err != nil {
		return err
	}
	defer context.AfterFunc(a.grace, func() { c.socket.Close() })()
	reading, stop := context.WithCancelCause(a.grace)
	confirmed := make(chan struct{}, 1)
	var reader sync.WaitGroup
	reader.Go(func() { stop(s.read(reading, c, confirmed)) })
	if err = s.subscribeThere(c); err == nil {
		err = s.send(ctx, reading, c, confirmed)
	}
	if ctx.Err() != nil && err == nil {
		c.quit()
	}
	stop(err)
	c.socket.Close()
	reader.Wait()
	s.putBack(slices.Concat(c.refused, c.sent))
	err = context.Cause(reading)
	switch _, isOfSocket := errors.AsType[net.Error](err); {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return fmt.Errorf("%s does not answer", c.at.shown)
	case isOfSocket || errors.Is(err, io.EOF):
		err = fmt.Errorf("%s has ended the connection; the last packet was %s", c.at.shown, cmp.Or(c.last, "CONNECT"))
	default:
		err = fmt.Errorf("%s: %w", c.at.shown, err)
	}
	s.suspects = len(c.sent)
	if s.suspects > 0 {
		s.suspects++ // the next new message waits for the answer to the last of these
	}
	return err
}

func (s *bridged) subscribeThere(c *connection) error {
	if len(s.a.bridge.in) == 0 {
		s.a.noteReady()
	}
	for rules := range slices.Chunk(s.a.bridge.in, filtersAtOnce) {
		c.mu.Lock()
		c.last = fmt.Sprintf("SUBSCRIBE to '%s'", rules[0].filter)
		p := wire.Subscribe{PacketID: c.nextID()}
		c.mu.Unlock()
		for _, r := range rules {
			p.Subscriptions = append(p.Subscriptions, wire.Subscription{
				Filter: []byte(r.filter), QoS: r.qos, NoLocal: true, RetainAsPublished: true, RetainHandling: wire.SendRetainedIfNew,
			})
		}
		if err := c.write(p.Append(nil, c.decoder.Version)); err != nil {
			return err
		}
	}
	return nil
}

// send sends messages and pings. Once ctx has ended it only waits for the confirms.
func (s *bridged) send(ctx, reading context.Context, c *connection, confirmed <-chan struct{}) error {
	ping := time.NewTicker(c.keepAlive / 2)
	defer ping.Stop()
	var retry <-chan time.Time
	for stopped := ctx.Done(); ; {
		c.mu.Lock()
		if retry == nil && len(c.refused) > 0 {
			retry = time.After(holdTime)
		}
		room, isIdle := c.window-len(c.sent), len(c.sent) == 0
		if s.suspects > 0 { // one by one, the last packet is the one that the remote does not take
			room = 1 - len(c.sent)
		}
		if c.holdsUp || !c.isOpen && len(s.a.bridge.in) > 0 { // a refusal would cut the confirms off
			room = 0
		}
		c.mu.Unlock()
		if ctx.Err() != nil && isIdle {
			return nil
		}
		if ctx.Err() != nil {
			room, stopped = 0, nil
		}
		if some := s.next(room); len(some) > 0 {
			if err := s.publish(c, some); err != nil {
				return err
			}
			s.suspects = max(s.suspects-len(some), 0)
			signal(s.arrived)
		}
		select {
		case <-reading.Done():
			return nil
		case <-stopped:
		case <-s.arrived:
		case <-confirmed:
		case <-retry:
			c.mu.Lock()
			s.putBack(c.refused)
			if c.holdsUp { // the next new message waits for the answer to the last of these
				s.suspects = max(s.suspects, len(c.refused)+1)
			}
			c.refused, c.holdsUp, retry = nil, false, nil
			c.mu.Unlock()
		case <-ping.C:
			if err := c.write(wire.AppendPingreq(nil)); err != nil {
				return err
			}
			// A remote may drop a subscription without a word. With 3.1.1, asking again would repeat all
			// retained messages.
			if c.decoder.Version == wire.V5 && len(s.a.bridge.in) > 0 {
				if err := s.subscribeThere(c); err != nil {
					return err
				}
			}
		}
	}
}

func (s *bridged) publish(c *connection, some []*outgoing) error {
	var packets []byte
	var done []*outgoing // once they are written
	for i, o := range some {
		p := o.Publish
		p.QoS, p.Retain = min(p.QoS, c.qosMax), p.Retain && c.retains
		if left := time.Until(o.expires); !o.expires.IsZero() && left <= 0 {
			done = append(done, o)
			continue
		} else if !o.expires.IsZero() {
			p.Properties = slices.Clip(p.Properties).AddInt(wire.MessageExpiry, uint32(math.Ceil(left.Seconds())))
		}
		var f *flaw
		if !wire.ValidTopic(p.Topic) {
			f = &flaw{keptRefused, errors.New("the remote's prefix makes no valid topic of it")}
		} else if c.decoder.Version == wire.V311 && bytes.Count(p.Topic, []byte("/")) > slashesMax {
			f = &flaw{keptRefused, errors.New("its topic has too many levels")}
		} else if size := p.Size(c.decoder.Version); size > c.packetMax {
			f = &flaw{keptTooLarge, fmt.Errorf("its packet has %d bytes, and the remote takes %d", size, c.packetMax)}
		}
		if f != nil {
			if err := s.keep(messageOf(&o.Publish, o.topic), *f); err != nil {
				s.putBack(slices.Concat(done, some[i:]))
				return err
			}
			s.finish(o)
			continue
		}
		c.mu.Lock()
		if p.QoS > 0 {
			p.PacketID = c.nextID()
			o.PacketID, c.sent = p.PacketID, append(c.sent, o)
			s.a.noteBusy()
		} else {
			done = append(done, o)
		}
		if i == len(some)-1 {
			c.last = fmt.Sprintf("PUBLISH to '%.200s' with %d bytes, QoS %d and retain %v", p.Topic, len(p.Payload), p.QoS, p.Retain)
		}
		c.mu.Unlock()
		packets = p.Append(packets, c.decoder.Version)
	}
	if err := c.write(packets); err != nil {
		s.putBack(done)
		return err
	}
	s.finish(done...)
	return nil
}

// nextID returns a free packet identifier. The caller holds mu.
func (c *connection) nextID() uint16 {
	for c.lastID++; c.lastID == 0 || c.find(c.lastID) >= 0; {
		c.lastID++
	}
	return c.lastID
}

// find returns the index of a packet in c.sent, or -1. The caller holds mu.
func (c *connection) find(id uint16) int {
	return slices.IndexFunc(c.sent, func(o *outgoing) bool { return o.PacketID == id })
}

// read stores the messages of each read together, and acknowledges them afterwards.
func (s *bridged) read(ctx context.Context, c *connection, confirmed chan struct{}) error {
	subscribed := 0
	for {
		var packets []session.Incoming
		var acks []byte
		f, err := c.next()
		for missing := 0; err == nil && missing == 0; {
			switch f.Type {
			case wire.PUBLISH:
				packets, acks, err = s.receive(c, f, packets, acks)
			case wire.PUBACK:
				err = s.confirm(c, f)
				signal(confirmed)
			case wire.SUBACK:
				subscribed, err = s.checkSuback(f, subscribed%max(len(s.a.bridge.in), 1))
				c.mu.Lock()
				c.isOpen = c.isOpen || subscribed >= len(s.a.bridge.in)
				c.mu.Unlock()
				signal(confirmed)
			case wire.DISCONNECT:
				err = s.explainDisconnect(c, f, subscribed >= len(s.a.bridge.in))
			case wire.PINGRESP:
			default:
				err = fmt.Errorf("it has sent %v", f.Type)
			}
			if err == nil {
				f, missing, err = c.buffered()
			}
		}
		if err := s.store(ctx, packets); err != nil {
			return err
		}
		if err = cmp.Or(err, c.write(acks)); err != nil {
			return err
		}
	}
}

// explainDisconnect returns why the remote ends the connection. It keeps a message that the remote
// finds wrong again and again when nothing else awaits an answer.
func (s *bridged) explainDisconnect(c *connection, f wire.Frame, isSubscribed bool) error {
	var p wire.Disconnect
	if err := p.Decode(f); err != nil {
		return err
	}
	why := fmt.Errorf("it has ended the connection: %s", explainCode(p.Code, p.Properties))
	c.mu.Lock()
	sent := slices.Clone(c.sent)
	c.mu.Unlock()
	if len(sent) != 1 || !isSubscribed {
		return why
	}
	o, reason := sent[0], keptRefused
	switch p.Code {
	case wire.PacketTooLarge:
		reason = keptTooLarge
	case wire.MalformedPacket, wire.ProtocolError, wire.TopicNameInvalid, wire.PayloadFormatInvalid:
	default:
		return why
	}
	why = fmt.Errorf("after a message for '%.200s', %w", o.Topic, why)
	if o.blames++; o.blames < blamesMax {
		return why
	}
	if err := s.keep(messageOf(&o.Publish, o.topic), flaw{reason, why}); err != nil {
		return err
	}
	c.mu.Lock()
	c.sent = c.sent[1:] // the sender only appends
	c.mu.Unlock()
	s.finish(o)
	return why
}

func (s *bridged) receive(c *connection, f wire.Frame, packets []session.Incoming, acks []byte) ([]session.Incoming, []byte, error) {
	var p wire.Publish
	if err := p.Decode(f); err != nil {
		return packets, acks, err
	}
	if p.QoS > 1 || len(p.Topic) == 0 {
		return packets, acks, errors.New("it has sent a message with QoS 2 or a topic alias, for which the bridge has not asked")
	}
	// The remote's session may have subscriptions of an earlier definition.
	if r := findRule(s.a.bridge.in, p.Topic); r != nil {
		packets = append(packets, session.Incoming{Message: messageOf(&p, r.apply(p.Topic)), PacketID: p.PacketID, Mute: true})
	}
	if p.QoS > 0 {
		acks = (&wire.Ack{Type: wire.PUBACK, PacketID: p.PacketID}).Append(acks, c.decoder.Version)
	}
	return packets, acks, nil
}

func (s *bridged) confirm(c *connection, f wire.Frame) error {
	var ack wire.Ack
	// Mosquitto has this code for its message_size_limit, although the standard does not allow it.
	if err := ack.Decode(f); err != nil && ack.Code != wire.PacketTooLarge {
		return err
	}
	c.mu.Lock()
	i := c.find(ack.PacketID)
	if i < 0 {
		c.mu.Unlock()
		return nil
	}
	o := c.sent[i]
	c.mu.Unlock()
	var why error
	if ack.Code.Failed() {
		why = fmt.Errorf("%s refuses a message for '%.200s': %s", c.at.shown, o.Topic, explainCode(ack.Code, ack.Properties))
	} else {
		s.accepted++
	}
	if reason := s.reasonToKeep(o, ack.Code); reason != "" {
		if err := s.keep(messageOf(&o.Publish, o.topic), flaw{reason, why}); err != nil {
			return err
		}
		why = nil
	}
	c.mu.Lock()
	c.sent = slices.Delete(c.sent, i, i+1)
	if why != nil { // the sender only appends
		c.refused, o.refusedAt = append(c.refused, o), cmp.Or(o.refusedAt, s.accepted+1)
		c.holdsUp = c.holdsUp || ack.Code != wire.NotAuthorized
	}
	c.mu.Unlock()
	if why != nil {
		s.a.noteStored(0, why)
	} else {
		s.finish(o)
	}
	return nil
}

// reasonToKeep returns "" unless a code says that the message itself is at fault. A missing right
// is the bridge's, until the remote refuses the message again after it has taken others.
func (s *bridged) reasonToKeep(o *outgoing, code wire.Code) string {
	switch {
	case code == wire.PacketTooLarge:
		return keptTooLarge
	case code == wire.TopicNameInvalid, code == wire.PayloadFormatInvalid, code == wire.NotAuthorized && o.refusedAt > 0 && s.accepted >= o.refusedAt:
		return keptRefused
	}
	return ""
}

// checkSuback returns how many filters the remote has granted so far.
func (s *bridged) checkSuback(f wire.Frame, before int) (int, error) {
	var ack wire.Suback
	if err := ack.Decode(f); err != nil {
		return 0, err
	}
	rules := s.a.bridge.in
	for i, code := range ack.Codes {
		if code.Failed() && before+i < len(rules) {
			return 0, fmt.Errorf("it refuses the subscription to '%s': %s", rules[before+i].filter, explainCode(code, ack.Properties))
		}
	}
	if before+len(ack.Codes) >= len(rules) {
		s.a.noteReady()
	}
	return before + len(ack.Codes), nil
}
