package amqp10

import (
	"context"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/quota"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const (
	sizeAtFirst   = 4 << 10   // the assumed size of a delivery, until one was measured
	sizeLeast     = 128       // the smallest size that is assumed for a delivery
	sectionsAbout = 384       // typical size of a message's frames and sections, without the body
	converterKept = 256 << 10 // after a larger delivery, the session drops its converter's memory
)

// consumer is a link on which the client receives. It is the sink for its queue's messages.
//
// Its messages are always claimed, even if the link sends them settled. The broker then settles
// each one when it has written it, so a link that ends loses none that it has not sent.
type consumer struct {
	l       *link
	s       *session
	source  *queue.Queue
	of      *queue.Consumer
	origin  message.Origin // the part that is the same for all deliveries
	needs   access.Right   // the permission on the source that the link must keep
	sizeMax uint64         // the largest message that the client accepts; 0 means no limit
	blame   *queue.Why     // overrides the requeue reason of the link's messages; only the reader uses it

	sieve               sieve
	presettles, browses bool

	ctx    context.Context // is cancelled when the link ends
	cancel context.CancelFunc
	woken  chan struct{} // signalled when a drain may continue

	// The session's lock guards the remaining fields.
	credit    linkCredit
	granted   uint32 // the credit of the client's last flow
	reserved  int    // credit that is reserved for a claim in progress
	stalled   int    // messages that wait for the session's window
	unsettled int    // messages whose leases have not ended
	size      int    // estimated size of a delivery
	broken    bool   // a message was too large, and the link is about to be detached
	// rolledBack holds, for each partition of a stream, the offset after the last message that a
	// rolled-back transaction had settled. The messages before it are sent again as redeliveries.
	rolledBack  map[int]int64
	notingGroup bool // noteGroup has recently posted work for the reader
	draining
}

func newConsumer(l *link, q *queue.Queue, a *wire.Attach) *consumer {
	to := &consumer{
		l: l, s: l.s, source: q, sizeMax: a.MaxMessageSize, presettles: a.SendMode == wire.SendSettled,
		size: sizeAtFirst, woken: make(chan struct{}, 1),
	}
	to.ctx, to.cancel = context.WithCancel(l.s.c.Waits)
	return to
}

// wake makes the queue ask for credit again. It does not block, and takes no lock.
func (to *consumer) wake() {
	to.of.Wake()
	select {
	case to.woken <- struct{}{}:
	default:
	}
}

// Reserve reserves link credit, up to the space in the session's window and the writer.
func (to *consumer) Reserve(n int) int {
	s, c, o := to.s, to.s.c, &to.s.outgoing
	allowed := to.isAllowed()
	s.mu.Lock()
	defer s.mu.Unlock()
	n = int(min(int64(n), int64(to.credit.left)-int64(to.reserved)))
	if n <= 0 || !allowed || to.isOver() {
		return 0
	}
	if n = min(n, c.srv.limits.UnackedMax-o.unsettled); n <= 0 {
		// Only the client can make room, so a drain does not wait for it.
		to.heldBack = to.heldBack || o.settler.running
		o.waiting[to] = struct{}{}
		return 0
	}
	// A blocked worker would accept further jobs while their results wait in its own memory.
	if s.barrier.IsStalled() {
		o.waiting[to] = struct{}{}
		return 0
	}
	capacity := 0
	// A message that is being requeued must be delivered before the messages behind it.
	if s.remoteWindow > 0 && len(o.stalled) == 0 && o.settler.goingBack == 0 {
		capacity = s.writerCapacity()
	}
	if capacity == 0 {
		to.heldBack, o.waiting[to] = true, struct{}{}
		return 0
	}
	n = int(min(int64(n), int64(s.remoteWindow), int64(1+c.Meter.Portion(quota.Fetch, capacity)/to.size)))
	to.reserved += n
	return n
}

// IsClosing is like isOver, for the queue, which does not hold the session's lock.
func (to *consumer) IsClosing() bool {
	to.s.mu.Lock()
	defer to.s.mu.Unlock()
	return to.isOver()
}

// isOver reports whether the link takes no more messages. The session's lock is held.
func (to *consumer) isOver() bool { return to.broken || to.l.silent || to.s.silent }

// isAllowed reports whether the link may get messages. A busy reader detaches it late.
func (to *consumer) isAllowed() bool {
	p, b := to.s.c.Rights(), to.l.binding
	if p.MayUse(to.needs, to.source.Topic()) && (b == nil || to.s.c.srv.o.Router.MayRead(p, *b)) {
		return true
	}
	to.s.c.RightsChanged() // the queue's settings may have changed, even if the access table has not
	return false
}

// Release returns unused credit.
func (to *consumer) Release(n int) {
	to.s.mu.Lock()
	defer to.s.mu.Unlock()
	to.reserved -= n
	to.answerFlow()
}

// Deliver writes messages to the client, or keeps them until the session's window opens.
func (to *consumer) Deliver(ds []queue.Delivery) int {
	s, c := to.s, to.s.c
	s.mu.Lock()
	defer s.mu.Unlock()
	to.reserved -= len(ds)
	if to.isOver() {
		return 0
	}
	estimate := 0
	for i := range ds {
		estimate += sectionsAbout + len(ds[i].Record.Value)
	}
	count := to.credit.count
	b, took, bytes, err := to.appendDeliveries(c.out.BeginFor(estimate), ds)
	c.out.End(b)
	s.afterSending()
	if estimate > converterKept {
		s.outgoing.converter = message.AMQP10{}
	}
	if err != nil {
		to.broken = true
		to.fail(err, queue.BrokerClosed)
	}
	if sent := int(to.credit.count - count); sent > 0 {
		to.size = max(sizeLeast, bytes/sent, (3*to.size+bytes/sent)/4)
		c.Meter.Charge(quota.Fetch, float64(bytes))
		c.srv.counts.delivered.Add(int64(sent))
		if !to.browses {
			to.source.CountDeliveries(topic.Delivered, ds[:sent]) // a queue's consumer skips no messages
		}
	}
	to.answerFlow()
	return took
}

// appendDeliveries appends the frames of messages, and stops at one that the client cannot receive.
// The caller holds the session's lock and the writer's.
func (to *consumer) appendDeliveries(b []byte, ds []queue.Delivery) (_ []byte, took, bytes int, err error) {
	o := &to.s.outgoing
	var m message.Delivered10
	for i := range ds {
		d := &ds[i]
		origin := d.Origin(to.origin)
		origin.Acquired, origin.Failed = d.Acquired, d.Failed // the header has these counters for every type of queue
		if d.Redelivered {
			origin.Acquired = max(d.Acquired, 1) // after a crash, the count may be unknown
		}
		if d.Interrupted { // JMS detects a redelivery only by its delivery-count
			origin.Failed++
		}
		at := queue.Position{Partition: int(d.Partition), Offset: d.Offset}
		if len(to.rolledBack) > 0 && at.Offset < to.rolledBack[at.Partition] {
			origin.Acquired, origin.Failed = 1, 1
		}
		if err := o.converter.FromRecord(d.Record, d.Timestamp, origin, &m); err != nil {
			return b, i, bytes, raise(wire.InternalError, "the message at offset %d cannot be encoded: %v", d.Offset, err)
		}
		if !to.sieve.passes(to.s) {
			continue
		}
		if to.sizeMax > 0 && uint64(m.Size()) > to.sizeMax {
			return b, i, bytes, raise(wire.MessageSizeExceeded, "the next message has %d bytes, but the link's max-message-size is %d", m.Size(), to.sizeMax)
		}
		if o.converter.HasGroup() && d.Lease != (queue.Lease{}) {
			to.noteGroup()
		}
		bytes += m.Size()
		to.credit.spend()
		if d.Lease != (queue.Lease{}) {
			to.unsettled++
			o.unsettled++
		}
		b = to.s.appendOrHold(b, &transmission{
			l: to.l, to: to, lease: d.Lease, at: at, settled: to.presettles, rest: [3][]byte{m.Head, m.Body, m.Tail},
		})
	}
	return b, len(ds), bytes, nil
}

// noteGroup makes the reader notify the queue of a message with a group-id, at most once a second.
// The caller holds the session's lock.
func (to *consumer) noteGroup() {
	if to.notingGroup {
		return
	}
	to.notingGroup = true
	to.s.c.Post(func() error {
		if to.ctx.Err() == nil {
			to.source.NoteGroup()
		}
		time.AfterFunc(time.Second, func() {
			to.s.mu.Lock()
			defer to.s.mu.Unlock()
			to.notingGroup = false
		})
		return nil
	})
}

// consuming holds the sessions of a connection that wait for its writer or its quota.
type consuming struct {
	mu      sync.Mutex // a leaf lock
	starved map[*session]struct{}
}

func (g *consuming) starve(s *session) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.starved == nil {
		g.starved = map[*session]struct{}{}
	}
	g.starved[s] = struct{}{}
}

func (g *consuming) forget(s *session) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.starved, s)
}

// writerCapacity returns how many bytes the session may add. If the result is 0, drained will wake
// the session.
func (s *session) writerCapacity() int {
	c := s.c
	if pause := c.Meter.Pause(quota.Fetch); pause > 0 {
		c.consuming.starve(s)
		c.Meter.Remind(pause, c.drained)
		return 0
	}
	if capacity := c.out.FreeSpace(); capacity > 0 {
		return capacity
	}
	c.consuming.starve(s)
	return c.out.FreeSpace() // space may have become free before the session was listed
}

// drained wakes the consumers that have waited for the writer or the quota.
func (c *connection) drained() {
	c.consuming.mu.Lock()
	starved := c.consuming.starved
	c.consuming.starved = nil
	c.consuming.mu.Unlock()
	for s := range starved {
		s.mu.Lock()
		s.wakeWaiting()
		s.mu.Unlock()
	}
}

// wakeWaiting wakes the consumers that had credit but got no messages for lack of space. The
// session's lock is held.
func (s *session) wakeWaiting() {
	for to := range s.outgoing.waiting {
		to.wake()
		delete(s.outgoing.waiting, to)
	}
}
