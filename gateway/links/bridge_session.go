package links

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/internal/tick"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/protocols/mqtt/mqttprops"
	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/session"
	"github.com/polylog-broker/polylog/viewlayer/vhostquota"
)

// heldMax limits the messages that a bridge holds from its session.
const heldMax = 256

// heldRetainedMax replaces heldMax for a bridge that resends retained messages. Such a bridge reads
// as many as it can before the remote's values replace them.
const heldRetainedMax = 4096

// outgoing is a message that the remote has not confirmed yet.
type outgoing struct {
	wire.Publish         // with the remote's topic, the session's packet id, and no expiry
	topic                []byte
	localQoS             uint8 // the QoS of the session's delivery
	isRetained, isReplay bool  // see session.Delivery
	isReceived           bool  // the remote has sent PUBREC
	expires              time.Time
	// refusedAt is 0, or one more than bridged.accepted when the remote first refused the message.
	refusedAt int
}

// bridged is the local end of a bridge. It is the sink of a persistent session. The session stays
// connected while the remote is down, because an offline session would miss QoS 0 messages.
type bridged struct {
	a       *attempt
	arrived chan struct{}
	// suspects is the number of messages that must still be sent one at a time. It belongs to the
	// attempt's goroutine.
	suspects      int
	request       session.Request
	isExactlyOnce bool // see bridge_qos2.go

	// These fields belong to the goroutine that dials.
	lastIndex int         // index of the last connection's address, or -1
	primary   *connection // a new connection to the first address, which replaces the current one

	// These fields belong to the connection's reader.
	accepted int    // number of messages that the remote has accepted
	blamed   uint64 // digest of the last message that made the remote disconnect
	blames   int    // how many times that message has caused a disconnect

	calling  sync.Mutex       // serializes the calls to the session
	session  *session.Session // changes only between connections
	notified string           // the last state that was published here

	mu            sync.Mutex
	waiting       []*outgoing // messages that are not sent on the current connection yet, in order
	held          int         // number of messages held, including the sent ones
	bytes         int
	releases      []uint16        // PUBRELs to send
	undeliverable map[uint64]bool // see giveUp
	isOnline      bool            // only the attempt's goroutine changes it
}

func (a *attempt) runBridge(ctx context.Context) error {
	if err := CheckEchoes(a.b, a.Parameter); err != nil {
		return err
	}
	s := &bridged{
		a: a, arrived: make(chan struct{}, 1), isExactlyOnce: a.sendsExactlyOnce(),
		lastIndex: -1, undeliverable: map[uint64]bool{},
	}
	s.setOnline(false)
	s.request = session.Request{Namespace: a.Vhost, ClientID: a.sessionID(), Expiry: session.Forever, Sink: s, KeepsBacklog: true}
	if a.bridge.isLocalClean {
		s.request.CleanStart, s.request.Expiry = true, 0
	}
	if a.Creator != nil {
		s.request.Principal = a.b.Table.Resume(*a.Creator, a.Vhost, s.request.ClientID).Confirm()
		if err := a.require(s.request.Principal.Err); err != nil {
			return err
		}
	}
	if err := s.openSession(); err != nil {
		return err
	}
	defer s.closeSession()
	defer a.noteBacklog(nil) // until the next attempt, the backlog comes from the session's position
	if err := a.require(func() error { return s.subscribe(session.SendRetainedIfNew) }); err != nil {
		return err
	}
	s.notifyLocally(stateDown)
	defer s.notifyLocally(stateDown)
	for wait := retryMin; ctx.Err() == nil; wait = min(4*wait, a.delay) {
		began := time.Now()
		err := s.connect(ctx)
		if time.Since(began) > a.delay {
			wait = retryMin
		}
		if err != nil && ctx.Err() == nil {
			a.noteFailure(err)
			tick.Sleep(ctx, wait)
		}
	}
	if s.primary != nil {
		s.primary.quit()
	}
	return nil
}

func (s *bridged) openSession() (err error) {
	s.calling.Lock()
	defer s.calling.Unlock()
	s.session, _, err = s.a.b.Sessions.Connect(s.request)
	return err
}

// closeSession closes the session, and drops the held messages. A persistent session delivers them
// again, unless they have QoS 0.
func (s *bridged) closeSession() {
	s.calling.Lock()
	defer s.calling.Unlock()
	if s.session != nil {
		s.session.Close(s.request.Expiry, false)
		s.session = nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting, s.releases, s.held, s.bytes = nil, nil, 0, 0
}

// unsubscribeOthers removes the subscriptions of an earlier definition. The session keeps their
// backlog only for messages that its other subscriptions match.
func (s *bridged) unsubscribeOthers() error {
	d, _ := s.a.b.Sessions.Describe(s.a.Vhost, s.a.sessionID()) // a new session has no subscriptions
	var others []string
	for _, sub := range d.Subscriptions {
		if !slices.ContainsFunc(s.a.bridge.out, func(r rule) bool { return r.filter == sub.Filter }) {
			others = append(others, sub.Filter)
		}
	}
	if len(others) == 0 {
		return nil
	}
	return second(s.session.Unsubscribe(others))
}

// subscribe subscribes to the outgoing topics. A bridge that queues QoS 0 messages asks for at
// least QoS 1, so that the session keeps its position.
func (s *bridged) subscribe(retained session.RetainHandling) error {
	s.calling.Lock()
	defer s.calling.Unlock()
	if s.session == nil {
		return nil
	}
	var requests []session.Subscription
	for _, r := range s.a.bridge.out {
		if s.a.bridge.queuesQoS0 {
			r.qos = max(r.qos, 1)
		}
		if i := slices.IndexFunc(requests, func(w session.Subscription) bool { return w.Filter == r.filter }); i >= 0 {
			requests[i].QoS = max(requests[i].QoS, r.qos)
			continue
		}
		requests = append(requests, session.Subscription{Filter: r.filter, QoS: r.qos, NoLocal: true, RetainAsPublished: true, RetainHandling: retained})
	}
	if len(requests) > 0 {
		outcomes, err := s.session.Subscribe(requests)
		for i, o := range outcomes {
			if o.Err != nil {
				return fmt.Errorf("subscribing to '%s' on the local broker: %w", requests[i].Filter, o.Err)
			}
		}
		if err != nil {
			return err
		}
	}
	if err := s.unsubscribeOthers(); err != nil {
		return err
	}
	s.session.Resume()
	return nil
}

// HasCapacity implements session.Sink.
func (s *bridged) HasCapacity() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	b, limit := s.a.bridge, heldMax
	if b.resendsRetained {
		limit = heldRetainedMax
	}
	return (s.isOnline || !b.dropsOffline()) && s.held < limit && s.bytes < s.a.share()
}

// Send implements session.Sink.
func (s *bridged) Send(d session.Delivery) bool {
	m := d.Message
	r, qos := s.a.bridge.match(s.a.bridge.out, m.Topic)
	if r == nil { // the message was in flight when the definition changed
		return false
	}
	o := &outgoing{topic: bytes.Clone(m.Topic), localQoS: d.QoS, isRetained: d.Retain, isReplay: d.IsReplay, Publish: wire.Publish{
		PacketID: d.PacketID, Dup: d.Dup,
		Topic: r.apply(m.Topic), Payload: bytes.Clone(m.Payload), QoS: min(d.QoS, qos), Retain: d.Retain && s.a.bridge.retains,
	}}
	timeless := *m // the expiry is added when the message is sent
	timeless.Expires = false
	o.Properties = mqttprops.Append(nil, &session.Delivery{Message: &timeless})
	if m.Expires {
		o.expires = time.Now().Add(time.Duration(d.Expiry) * time.Second)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting, s.held, s.bytes = append(s.waiting, o), s.held+1, s.bytes+len(o.Payload)
	s.a.noteBacklog(nil)
	signal(s.arrived)
	return true
}

// Disconnect implements session.Sink.
func (s *bridged) Disconnect(reason error) {
	s.a.fail(fmt.Errorf("the bridge's local session has ended: %w", reason))
}

// next removes and returns up to n waiting messages.
func (s *bridged) next(n int) []*outgoing {
	s.mu.Lock()
	defer s.mu.Unlock()
	n = max(min(n, len(s.waiting)), 0)
	some := slices.Clone(s.waiting[:n])
	s.waiting = slices.Delete(s.waiting, 0, n)
	return some
}

// putBack returns messages to the front of the waiting list.
func (s *bridged) putBack(some []*outgoing) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting = slices.Concat(some, s.waiting)
}

// noteIfIdle reports a backlog of 0 if the bridge is idle. The session's saved position would also
// count the records that the bridge skips, such as its own. The caller holds mu.
func (s *bridged) noteIfIdle() {
	if s.held == 0 && len(s.a.bridge.out) > 0 {
		s.a.noteBacklog(new(int64))
	}
}

// finish acknowledges messages to the session.
func (s *bridged) finish(some ...*outgoing) {
	if len(some) == 0 {
		return
	}
	s.mu.Lock()
	for _, o := range some {
		s.held, s.bytes = s.held-1, s.bytes-len(o.Payload)
	}
	s.noteIfIdle()
	s.mu.Unlock()
	s.calling.Lock()
	defer s.calling.Unlock()
	for _, o := range some {
		switch {
		case o.localQoS == 1:
			s.session.Acknowledged(o.PacketID)
		case o.isReceived && s.isExactlyOnce:
			_ = s.session.Received(o.PacketID) // the session knows the id of its own delivery
		case o.localQoS == 2:
			s.session.Refused(o.PacketID) // this ends the delivery without a PUBREL
		}
	}
	s.session.Wake()
	s.a.noteStored(len(some), nil)
}

// store publishes the remote's messages in this broker. It waits while a queue or quota is full, or
// while a permission is missing.
func (s *bridged) store(ctx context.Context, packets []session.Incoming) error {
	for wait := retryMin; len(packets) > 0; wait = min(2*wait, time.Second) {
		s.calling.Lock()
		err := s.session.Publish(packets)
		s.calling.Unlock()
		if errtype.Is[*vhostquota.Error](err) {
			s.a.noteStored(0, refusal{err})
			tick.Sleep(ctx, wait)
			if err = ctx.Err(); err == nil {
				continue
			}
		}
		if err != nil {
			return err
		}
		var refused []session.Incoming
		var why error
		messages := 0
		for _, in := range packets {
			if in.Release { // an unknown id was already released
				continue
			}
			messages++
			if in.Err != nil && mayPass(in.Err) {
				refused, why = append(refused, session.Incoming{Message: in.Message, PacketID: in.PacketID, Mute: true}), refusal{in.Err}
			} else if in.Err != nil {
				if err := s.keep(in.Message, flaw{keptRefused, in.Err}); err != nil {
					return err
				}
			}
		}
		s.a.noteStored(messages-len(refused), why)
		packets = refused
		if why != nil {
			tick.Sleep(ctx, wait)
			if ctx.Err() != nil {
				return ctx.Err()
			}
		}
	}
	return nil
}

// mayPass reports whether a refusal is temporary, rather than caused by its message. A permanent
// refusal that affects only some messages, such as too many retained messages, must not block the
// others.
func mayPass(err error) bool {
	return errtype.Is[*access.RefusedError](err) || errors.Is(err, session.ErrQueueFull) || errors.Is(err, budget.ErrFull)
}

// keep stores a message in __undelivered, in the form in which AMQP consumers see an MQTT message.
func (s *bridged) keep(kept message.MQTT, f flaw) error {
	a := s.a
	var m message.Published
	kept.Topic = message.AppendRoutingKey(nil, kept.Topic) // truncated to the length that Republish accepts
	if !new(message.Converter).Republish(&kept, &m) {
		return fmt.Errorf("cannot deliver a message or store it in __undelivered: %w", f)
	}
	txn, err := a.b.Queues.Keeping(a.grace, a.Vhost, &m, message.Undelivered{Reason: f.reason, From: a.Name})
	if err == nil {
		_, err = a.b.Store.Commit(a.grace, txn)
	}
	if err != nil {
		return fmt.Errorf("cannot deliver a message (%w) or store it in __undelivered: %w", f, err)
	}
	a.noteKept(a.Vhost, f)
	return nil
}

// endSessions deletes the bridge's sessions on both sides.
func (a *attempt) endSessions(ctx context.Context) error {
	if err := a.b.Sessions.Delete(ctx, a.Vhost, a.sessionID()); err != nil && !errors.Is(err, session.ErrAbsent) {
		return err
	}
	if !a.keepsRemoteSession() || a.bridge.clientID != "" { // another broker may continue with a configured client id
		return nil
	}
	var first error
	for i := range a.to.uris { // the bridge may have used any of them
		c, err := a.dialBridge(ctx, i, wire.Connect{CleanStart: true})
		if err == nil {
			c.quit()
		} else if !errtype.Is[unlistedError](err) {
			first = cmp.Or(first, err)
		}
	}
	return first
}

func messageOf(p *wire.Publish, topic []byte) message.MQTT {
	m := message.MQTT{Topic: topic, Payload: p.Payload, QoS: p.QoS, Retain: p.Retain}
	mqttprops.Read(p.Properties, &m, nil)
	return m
}
