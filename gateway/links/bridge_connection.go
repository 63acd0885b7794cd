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

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/internal/tick"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/viewlayer/session"
)

const (
	// inFlightMax is the limit of cloud services. An MQTT 3.1.1 server cannot announce its own.
	inFlightMax = 100
	// filtersAtOnce is the number of filters that cloud services allow in one SUBSCRIBE.
	filtersAtOnce = 8
	readBytes     = 32 << 10
	// slashesMax is the number of slashes that Mosquitto allows in a topic. Over MQTT 3.1.1, it would
	// close the connection without a reason.
	slashesMax = 200
	// blamesMax is how many times a message may cause a disconnect before it counts as undeliverable.
	blamesMax = 3
)

// unwelcome means that the remote has rejected this form of CONNECT.
type unwelcome struct {
	error
	isExplicit bool // the remote sent a rejection, and did not just close the connection
}

// connection is the remote end of a bridge. One goroutine reads it, and another sends messages.
type connection struct {
	socket  net.Conn
	at      uri
	index   int // index of the field at among the bridge's addresses
	decoder wire.Decoder
	buffer  []byte // bytes that are read but not decoded yet

	keepAlive         time.Duration
	window, packetMax int
	qosMax            uint8
	retains           bool
	isResumed         bool // the remote has kept the session

	writing sync.Mutex

	mu      sync.Mutex
	sent    []*outgoing     // unconfirmed messages, in order
	refused []*outgoing     // refused messages that wait for a retry
	holdsUp bool            // no message may overtake the refused ones
	isOpen  bool            // the remote has granted the subscriptions
	pending map[uint16]bool // other packet ids that count against the window: releases and the notification
	last    string          // describes the last packet that was sent, without pings and acknowledgements
}

// remoteClientID returns the client id of the bridge's session at the remote.
func (a *attempt) remoteClientID() string { return cmp.Or(a.bridge.clientID, "polylog"+a.ID) }

func (a *attempt) dialBridge(ctx context.Context, index int, p wire.Connect) (*connection, error) {
	c := &connection{
		at: a.to.uris[index], index: index, pending: map[uint16]bool{},
		decoder: wire.Decoder{Version: a.bridge.version, FromServer: true, MaxSize: record.MaxBatchSize},
	}
	switch err := c.open(ctx, a, p); {
	case err == nil:
		return c, nil
	case errtype.Is[unlistedError](err):
		return nil, err
	default:
		return nil, fmt.Errorf("%s: %w", c.at.shown, err)
	}
}

func (c *connection) open(ctx context.Context, a *attempt, p wire.Connect) (err error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	if c.socket, err = a.runner.dial(ctx, c.at); err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { c.socket.Close() })()
	b := a.bridge
	p.KeepAlive, p.ClientID = b.keepAlive, []byte(a.remoteClientID())
	p.HasUserName, p.UserName = c.at.user != "", []byte(c.at.user)
	p.HasPassword, p.Password = c.at.user != "" && c.at.password != "", []byte(c.at.password)
	if !p.CleanStart {
		p.Properties = p.Properties.AddInt(wire.SessionExpiry, session.Forever)
	}
	c.keepAlive, c.window, c.packetMax, c.qosMax, c.retains = time.Duration(b.keepAlive)*time.Second, inFlightMax, b.packetMax, b.qosMax, true
	if b.sendsQoS2() {
		c.window = inFlightQoS2Max
	}
	if err = c.write(p.Append(nil, b.version)); err == nil {
		err = c.awaitConnack()
	}
	if ctx.Err() != nil {
		err = errors.New("no response to CONNECT")
	}
	if err != nil {
		c.socket.Close()
	}
	return err
}

func (c *connection) awaitConnack() error {
	f, err := c.next()
	if err != nil {
		return unwelcome{fmt.Errorf("the remote closed the connection after CONNECT: %w", err), false}
	}
	var ack wire.Connack
	if f.Type != wire.CONNACK {
		return fmt.Errorf("the remote answered CONNECT with %v", f.Type)
	}
	if err := ack.Decode(f); err != nil {
		return err
	}
	if err := fmt.Errorf("the remote refuses the connection: %s", explainCode(ack.Code, ack.Properties)); ack.Code == wire.UnsupportedProtocolVersion {
		return unwelcome{err, true}
	} else if ack.Code.Failed() {
		return err
	}
	c.isResumed = ack.SessionPresent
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

// write writes to the remote, and gives up if the remote accepts nothing within the keep-alive
// timeout.
func (c *connection) write(packets []byte) error {
	c.writing.Lock()
	defer c.writing.Unlock()
	for piece := range slices.Chunk(packets, readBytes) {
		_ = c.socket.SetWriteDeadline(time.Now().Add(2 * c.keepAlive)) // the write reports a closed socket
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

// buffered returns the next packet if it has been read completely. It stays valid, because the
// buffer is never overwritten.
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
		_ = c.socket.SetReadDeadline(time.Now().Add(3 * c.keepAlive / 2)) // the read reports a closed socket
		n, err := c.socket.Read(c.buffer[len(c.buffer):cap(c.buffer)])
		c.buffer = c.buffer[:len(c.buffer)+n]
		if n == 0 && err != nil {
			return f, err
		}
	}
}

// connect forwards messages over one connection, and returns why it has ended.
func (s *bridged) connect(ctx context.Context) (err error) {
	a, c := s.a, s.primary
	s.primary = nil
	if c == nil {
		if c, err = s.dialAny(ctx); err != nil {
			return err
		}
	}
	a.notePeer(a.bridgePeer(c.at))
	if err := s.goOnline(c); err != nil {
		c.socket.Close()
		a.fail(err) // the session is unusable
		return err
	}
	defer context.AfterFunc(a.grace, func() { c.socket.Close() })()
	reading, stop := context.WithCancelCause(a.grace)
	sending, stopSending := context.WithCancel(ctx)
	defer stopSending()
	confirmed := make(chan struct{}, 1)
	var helpers sync.WaitGroup
	helpers.Go(func() { stop(s.read(reading, c, confirmed)) })
	if a.bridge.failover == failoverPrimary && c.index > 0 {
		helpers.Go(func() {
			if s.primary = s.awaitPrimary(ctx, reading); s.primary != nil {
				stopSending()
				tick.Sleep(reading, stopGrace)
				c.socket.Close()
			}
		})
	}
	if err = s.notifyRemote(c); err == nil {
		err = s.subscribeThere(c, a.bridge.resendsRetained)
	}
	if err == nil {
		err = s.send(sending, reading, c, confirmed)
	}
	if sending.Err() != nil && err == nil && a.bridge.notifications != notifyBoth { // DISCONNECT discards the will
		c.quit()
	}
	stop(err)
	c.socket.Close()
	helpers.Wait()
	s.putBack(slices.Concat(c.refused, c.sent))
	if s.primary != nil {
		return nil
	}
	s.goOffline()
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
		s.suspects++ // the next new message waits until the last suspect is acknowledged
	}
	return err
}

func (s *bridged) subscribeThere(c *connection, wantsRetained bool) error {
	handling := wire.SendRetainedIfNew
	if wantsRetained {
		handling = wire.SendRetained
	}
	if len(s.a.bridge.in) == 0 {
		s.a.noteReady()
	}
	for rules := range slices.Chunk(s.a.bridge.in, filtersAtOnce) {
		c.mu.Lock()
		c.last = fmt.Sprintf("SUBSCRIBE to '%s'", rules[0].filter)
		c.mu.Unlock()
		p := wire.Subscribe{PacketID: s.session.NextPacketID()}
		for _, r := range rules {
			p.Subscriptions = append(p.Subscriptions, wire.Subscription{
				Filter: []byte(r.filter), QoS: r.qos, NoLocal: true, RetainAsPublished: true, RetainHandling: handling,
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
		if err := s.sendReleases(c); err != nil {
			return err
		}
		c.mu.Lock()
		if retry == nil && len(c.refused) > 0 {
			retry = time.After(holdTime)
		}
		inFlight := len(c.sent) + len(c.pending)
		space, isIdle := c.window-inFlight, inFlight == 0
		if s.suspects > 0 { // send one at a time, so that a disconnect identifies the message that the remote rejects
			space = 1 - inFlight
		}
		if c.holdsUp || !c.isOpen && len(s.a.bridge.in) > 0 { // a refused subscription would close the connection before the confirms arrive
			space = 0
		}
		c.mu.Unlock()
		if ctx.Err() != nil && isIdle {
			return nil
		}
		if ctx.Err() != nil {
			space, stopped = 0, nil
		}
		if err := s.a.checkBridgeLoop(c.at); err != nil {
			return err
		}
		if some := s.next(space); len(some) > 0 {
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
			if c.holdsUp { // the next new message waits until the last suspect is acknowledged
				s.suspects = max(s.suspects, len(c.refused)+1)
			}
			c.refused, c.holdsUp, retry = nil, false, nil
			c.mu.Unlock()
		case <-ping.C:
			if err := c.write(wire.AppendPingreq(nil)); err != nil {
				return err
			}
			// A remote may silently drop a subscription, so subscribe again. With MQTT 3.1.1, that would
			// resend all retained messages.
			if c.decoder.Version == wire.V5 && len(s.a.bridge.in) > 0 {
				if err := s.subscribeThere(c, false); err != nil {
					return err
				}
			}
		}
	}
}

func (s *bridged) publish(c *connection, some []*outgoing) error {
	var packets []byte
	var done []*outgoing // messages that are finished once they are written
	for i, o := range some {
		p := o.Publish
		p.QoS, p.Retain = min(p.QoS, c.qosMax), p.Retain && c.retains
		// The remote may hold the id of a repeated QoS 2 message, so its exchange must be completed.
		p.Dup = o.Dup && p.QoS == 2 && s.isExactlyOnce
		if left := time.Until(o.expires); !o.expires.IsZero() && left <= 0 && !p.Dup || s.isKnownUndeliverable(o) {
			done = append(done, o)
			continue
		} else if !o.expires.IsZero() {
			p.Properties = slices.Clip(p.Properties).AddInt(wire.MessageExpiry, uint32(max(math.Ceil(left.Seconds()), 1)))
		}
		var f *flaw
		if !wire.ValidTopic(p.Topic) {
			f = &flaw{keptRefused, errors.New("its topic is invalid with the remote prefix")}
		} else if c.decoder.Version == wire.V311 && bytes.Count(p.Topic, []byte("/")) > slashesMax {
			f = &flaw{keptRefused, errors.New("its topic has too many levels")}
		} else if size := p.Size(c.decoder.Version); size > c.packetMax {
			f = &flaw{keptTooLarge, fmt.Errorf("its packet has %d bytes, but the remote's limit is %d", size, c.packetMax)}
		}
		if f != nil {
			if err := s.giveUp(o, *f); err != nil {
				s.putBack(slices.Concat(done, some[i:]))
				return err
			}
			s.finish(o)
			continue
		}
		c.mu.Lock()
		if p.QoS > 0 {
			o.Dup, o.isReceived, c.sent = true, false, append(c.sent, o)
			s.a.noteBusy()
		} else {
			done = append(done, o)
		}
		if i == len(some)-1 {
			c.last = fmt.Sprintf("PUBLISH to '%.200s' with %d bytes, QoS %d and retain %v", p.Topic, len(p.Payload), p.QoS, p.Retain)
		}
		c.mu.Unlock()
		if p.QoS == 2 && !p.Dup && s.mayHoldStaleIDs(c) {
			packets = c.appendAck(packets, wire.PUBREL, p.PacketID)
		}
		packets = p.Append(packets, c.decoder.Version)
	}
	if err := c.write(packets); err != nil {
		s.putBack(done)
		return err
	}
	s.finish(done...)
	return nil
}

// find returns the index of a packet in c.sent, or -1. The caller holds mu.
func (c *connection) find(id uint16) int {
	return slices.IndexFunc(c.sent, func(o *outgoing) bool { return o.PacketID == id })
}
