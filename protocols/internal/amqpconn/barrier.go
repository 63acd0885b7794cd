package amqpconn

import (
	"slices"
	"sync/atomic"
	"time"
)

// Barrier holds acks and final rejects until the client's earlier publishes are in the log. Most
// workers publish a result without confirms and then acknowledge the job, so an ack that overtook a
// dropped result would lose both (docs/design/amqp.md#acks-wait-for-publishes).
//
// A connection of AMQP 0-9-1 or STOMP has one barrier, and so does a session of AMQP 1.0. Unless
// noted otherwise, only the reader calls its methods, and holds no lock.
type Barrier struct {
	c         *Conn
	newest    mark // follows the last publish; the reader owns it
	isStalled atomic.Bool

	// The lock of the connection's progress guards these.
	held     []heldSettlement
	drops    []drop
	lastDrop error
}

// Verdict says what becomes of a settlement that leaves a Barrier.
type Verdict uint8

const (
	Proceed Verdict = iota
	// Requeue returns the messages, because the broker could not store a publish.
	Requeue
	// RequeueAsFailed follows an invalid publish. The next attempt will probably fail too, so it
	// counts towards the delivery limit.
	RequeueAsFailed
)

type heldSettlement struct {
	after   mark
	release func(Verdict)
}

// drop records that the broker has dropped a publish, and that the client may not know yet.
type drop struct {
	source  any // the channel, link or session that the broker closes
	cause   error
	verdict Verdict
	since   time.Time // when it first turned a settlement into a requeue
}

// Init comes after the connection's, and before all other methods.
func (b *Barrier) Init(c *Conn) { b.c = c }

func (b *Barrier) lock() *progress {
	b.c.progress.mu.Lock()
	return &b.c.progress
}

// IsOpen reports whether a settlement may take effect now. If not, the caller passes it to Hold.
func (b *Barrier) IsOpen() bool {
	p := b.lock()
	defer p.mu.Unlock()
	return p.hasReached(b.newest) && b.loss() == nil
}

// IsHolding reports whether a settlement waits.
func (b *Barrier) IsHolding() bool {
	defer b.lock().mu.Unlock()
	return len(b.held) > 0
}

// IsStalled reports whether a settlement waits for a blocked publish. Any goroutine may call it,
// also with a lock held.
func (b *Barrier) IsStalled() bool { return b.isStalled.Load() }

// Hold calls release once the publishes so far are done, or one is dropped. It runs on any
// goroutine, and must not call the barrier. Settlements that proceed keep their order.
func (b *Barrier) Hold(release func(Verdict)) {
	p := &b.c.progress
	p.update(func() {
		if len(b.drops) > 0 {
			b.limitRequeues(&b.drops[0])
			release(b.drops[0].verdict)
			return
		}
		if len(b.held) == 0 {
			p.holding = append(p.holding, b)
		}
		b.held = append(b.held, heldSettlement{b.newest, release})
	})
}

// limitRequeues closes the connection of a client that keeps acknowledging, but does not answer the
// close that reports a drop. It would get the same messages forever. The lock is held.
func (b *Barrier) limitRequeues(d *drop) {
	if d.since.IsZero() {
		d.since = time.Now()
		b.warn(d.cause)
	} else if time.Since(d.since) > b.c.o.CloseTimeout {
		b.c.Force("the client has not responded to the failure of a publish: " + d.cause.Error())
	}
}

func (b *Barrier) warn(cause error) {
	b.c.o.Log.Warnf("connection %s: requeuing acknowledged messages, because an earlier publish failed: %q", b.c.Name, cause.Error())
}

// LateLoss is for a settlement that Suspects has turned into a requeue with the given verdict. It
// returns the cause, or nil if the close is unanswered and Hold will requeue the messages.
func (b *Barrier) LateLoss(v Verdict) error {
	if v == Proceed {
		return nil
	}
	defer b.lock().mu.Unlock()
	if b.loss() != nil {
		return nil
	}
	if v == RequeueAsFailed {
		b.warn(b.lastDrop)
	}
	return b.lastDrop
}

// releaseDue releases the settlements whose publishes are done or have failed. The lock is held.
func (b *Barrier) releaseDue() {
	p, n, verdict := &b.c.progress, 0, Proceed
	if p.err != nil {
		verdict = Requeue
	}
	for ; n < len(b.held) && (p.err != nil || p.hasReached(b.held[n].after)); n++ {
		b.held[n].release(verdict)
	}
	b.held = slices.Delete(b.held, 0, n)
	b.isStalled.Store(len(b.held) > 0 && p.blockageBefore(b.held[0].after) != nil)
}

// loss is Loss with the lock held.
func (b *Barrier) loss() error {
	if len(b.drops) > 0 {
		return b.drops[0].cause
	}
	return b.c.progress.err
}

// Loss returns why a publish was dropped that the client may not know of, or nil.
func (b *Barrier) Loss() error {
	defer b.lock().mu.Unlock()
	return b.loss()
}

// Blockage returns why a publish waits for the disk or for a majority, or nil.
func (b *Barrier) Blockage() error {
	p := b.lock()
	defer p.mu.Unlock()
	return p.blockageBefore(b.newest)
}

// Drop records that the reader has dropped the publish that it just read. Later settlements become
// requeues until the client answers the close of the source, which is a pointer.
func (b *Barrier) Drop(source any, cause error) {
	defer b.lock().mu.Unlock()
	b.noteDrop(source, cause, RequeueAsFailed)
}

// DropEarlier is Drop for a publish that the publisher had accepted, so the held settlements become
// requeues too. Any goroutine may call it.
func (b *Barrier) DropEarlier(source any, cause error) {
	b.c.progress.update(func() {
		b.noteDrop(source, cause, Requeue)
		for _, h := range b.held {
			h.release(Requeue)
		}
		b.held = nil
	})
}

func (b *Barrier) noteDrop(source any, cause error, v Verdict) {
	b.lastDrop = cause
	if !slices.ContainsFunc(b.drops, func(d drop) bool { return d.source == source }) {
		b.drops = append(b.drops, drop{source: source, cause: cause, verdict: v})
	}
}

// NoteClosed records that the client has answered the close of a source, and so knows of its drop.
func (b *Barrier) NoteClosed(source any) {
	defer b.lock().mu.Unlock()
	b.drops = slices.DeleteFunc(b.drops, func(d drop) bool { return d.source == source })
}

// Await waits until no settlement is held. If their publishes are blocked, it returns the cause.
func (b *Barrier) Await() error {
	p := b.lock()
	defer p.mu.Unlock()
	for len(b.held) > 0 {
		if cause := p.blockageBefore(b.held[0].after); cause != nil {
			return cause
		}
		p.changed.Wait()
	}
	return nil
}

// Abandon is Await for a client that leaves. It requeues the messages whose settlements are
// blocked, so that other consumers get them. The connection must end after an error.
func (b *Barrier) Abandon() error {
	cause := b.Await()
	if cause != nil {
		b.DropEarlier(b, cause)
	}
	return cause
}
