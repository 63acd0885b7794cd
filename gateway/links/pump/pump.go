// Package pump forwards messages from one AMQP 0-9-1 queue to a target.
//
// Delivery is at least once: a message is acknowledged only after the target has stored it. The
// prefetch depends on the message size, the target's free capacity, and the side effects of
// requeueing a message (docs/internals/imports.md#quorum-queues).
//
// The Owner provides the connections and decides when a pump runs. Start with Pump.Run.
package pump

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/gateway/links/amqpclient"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/internal/tick"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

const (
	// prefetchMax is a quorum queue's maximum prefetch. fixedPrefetch is used when a pump cannot
	// change its prefetch.
	prefetchMax, fixedPrefetch = 2000, 100
	// windowBytes is a pump's approximate buffer size, and batchBytes is how much it stores at once.
	windowBytes, batchBytes = 4 << 20, 2 << 20
	// refusedTime is how long a pump retries a batch that the target rejects. It then requeues the
	// batch, and forwards one message at a time for carefulTime.
	refusedTime, carefulTime = 2 * time.Second, 10 * time.Second
	// QuietTime is how long a quorum queue must be idle before we assume no delivery is in flight.
	QuietTime = 100 * time.Millisecond

	// acknowledgeTime is how long an acknowledgement may take to reach the queue.
	acknowledgeTime = 2 * time.Second

	// askEvery is how often a full target is polled for free capacity.
	askEvery = 500 * time.Millisecond

	ConsumerTag = "polylog-import"
)

// Delivery is a message that a pump has received and not yet acknowledged.
type Delivery struct {
	importapi.Message
	tag        uint64
	IsPrepared bool // for Owner.Prepare
	IsStored   bool
}

// Target stores one queue's messages at the destination.
type Target interface {
	// Store sets IsStored on each message that the destination confirms. It returns an error if it
	// stored none. isOpen means that the outcome of the remaining messages is unknown.
	Store(ctx context.Context, messages []*Delivery) (isOpen bool, err error)
	// FreeSpace estimates how many more messages the queue accepts. If ask is set, it queries the
	// queue.
	FreeSpace(ctx context.Context, ask bool) (int, error)
	Close()
}

// Owner receives a pump's events and makes the decisions that need outside knowledge. Its methods
// are called on the pump's goroutine.
type Owner interface {
	Channel() (*amqpclient.Channel, error)
	// Prepare may change the messages before each attempt to store them.
	Prepare(batch []*Delivery) error
	// IsGone reports whether an error only means that a queue was deleted, which is not a failure.
	IsGone(error) bool

	// NoteConsumer reports whether the pump is consuming, and whether that is about to change.
	NoteConsumer(consumes, isChanging bool)
	NoteTaken()
	NoteStored(messages int)
	NoteRefusal()
	// NoteTrouble reports why forwarding is blocked, or nil when it resumes.
	NoteTrouble(error)
}

type Queue struct {
	Name     string
	IsQuorum bool
	// CountsReturns means that every requeue counts towards the queue's delivery limit. DropsReturned
	// means that a single requeue is enough to put a message over that limit.
	CountsReturns, DropsReturned bool
	// KeepsConsumer tells the pump to avoid cancelling its consumer, which would activate another
	// consumer or could delete the queue.
	KeepsConsumer bool
	// IsFetched makes the pump use basic.get instead of a consumer, and stop when the queue is empty.
	IsFetched bool
}

// Fatal is an error that requires operator action.
type Fatal struct{ Err error }

func (e Fatal) Error() string { return e.Err.Error() }
func (e Fatal) Unwrap() error { return e.Err }

// Pump forwards one queue's messages to a target. It runs once, on one goroutine.
type Pump struct {
	Owner Owner
	From  Queue
	To    Target
	// Refused is when the target last rejected a message. The queue's next pump should inherit it.
	Refused time.Time
	// Yield is optional. Cancelling it makes a stopped pump that is still waiting for its target
	// cancel its consumer and requeue the messages that it has not sent yet (yield.go).
	Yield context.Context
	// NoteMiss is called for each empty basic.get. It is required only with IsFetched.
	NoteMiss func()
	// Tag is the consumer tag, and Arguments returns the consumer arguments. Both are optional.
	Tag       string
	Arguments func() message.Table
	// Prefetch, if not 0, fixes the window regardless of message size. The pump then keeps the same
	// consumer unless something fails.
	Prefetch int
	// Hold is optional. Until it is cancelled, even a stopped pump keeps rejected messages instead of
	// requeueing them. Use it when the source's delivery limit is unknown.
	Hold context.Context
	// IsBlocked means that the target rejected the last message. If Hold is set, a blocked pump takes
	// one message at a time. Copy the value to the queue's next pump.
	IsBlocked bool
	// Left, if not nil, returns how many more messages the target wants.
	Left func() int64

	hasYielded   atomic.Bool
	ctx, grace   context.Context
	in           *amqpclient.Channel
	stored       []uint64  // delivery tags that are stored but not yet acknowledged
	acknowledged time.Time // time of the last acknowledgement
	settled      uint64    // all tags up to this one are acknowledged
	asked        int       // outstanding basic.get requests
	size         int       // size of the largest recent message; 0 before the first
	isFresh      bool      // the last message had no requeue counted against it
}

// Run forwards messages until it fails or ctx ends. It then stores its buffered messages until
// grace ends, and closes the target.
func (p *Pump) Run(ctx, grace context.Context) error {
	p.ctx, p.grace = ctx, grace
	defer p.To.Close()
	for isFirst, isEmpty := true, false; p.ctx.Err() == nil && !isEmpty; isFirst = false {
		err := p.awaitCapacity(isFirst)
		switch {
		case err != nil, p.ctx.Err() != nil:
		case p.From.IsFetched:
			isEmpty, err = p.fetch()
		default:
			err = p.consume()
		}
		if err != nil {
			if p.ctx.Err() == nil && !errors.Is(err, amqpclient.ErrCancelled) && !p.Owner.IsGone(err) {
				p.Owner.NoteTrouble(err)
			}
			return err
		}
	}
	return nil
}

func (p *Pump) tag() []byte { return []byte(cmp.Or(p.Tag, ConsumerTag)) }

// awaitCapacity waits until the target has capacity. It returns nil if the pump is stopped.
func (p *Pump) awaitCapacity(ask bool) error {
	for waited := false; ; ask, waited = true, true {
		capacity, err := p.To.FreeSpace(p.ctx, ask)
		switch {
		case p.ctx.Err() != nil:
			return nil
		case err != nil:
			return err
		case capacity > 0 && (waited || ask && time.Since(p.Refused) > carefulTime):
			p.Owner.NoteTrouble(nil)
			return nil
		case capacity > 0:
			return nil
		}
		p.Owner.NoteTrouble(ErrFull)
		tick.Sleep(p.ctx, askEvery)
	}
}

// ErrFull means that the target has no room.
var ErrFull = errors.New("the queue is at its length limit here, or the disk is full")

// window returns how many unacknowledged messages the pump may hold. A crash requeues them all,
// which counts towards a RabbitMQ quorum queue's delivery limit. While messages may be at that
// limit, the pump therefore holds only one (docs/internals/imports.md#quorum-queues).
func (p *Pump) window() int {
	capacity, _ := p.To.FreeSpace(p.ctx, false) // cannot fail, because it sends no query
	switch {
	case p.From.DropsReturned:
		return min(capacity, 1)
	case p.From.KeepsConsumer:
		return fixedPrefetch
	case p.size == 0 && p.Prefetch == 0, p.size > 0 && p.From.CountsReturns && !p.isFresh, p.wasRefused():
		return min(capacity, 1)
	case p.Prefetch > 0:
		return min(p.Prefetch, capacity)
	}
	return min(max(windowBytes/p.size, 1), prefetchMax, capacity)
}

func (p *Pump) wasRefused() bool {
	if p.Hold != nil {
		return p.IsBlocked
	}
	return time.Since(p.Refused) < carefulTime
}

// needsOtherWindow reports whether to change the prefetch. It tolerates small differences, because
// a change requires a new consumer.
func (p *Pump) needsOtherWindow(prefetch int) bool {
	window := p.window()
	return !p.From.KeepsConsumer && (window >= 4*prefetch || 4*window <= prefetch || window == 1 && prefetch > 1 ||
		p.Prefetch > 0 && window > 1 && prefetch == 1)
}

// consume runs one consumer on a dedicated channel, so that a multiple ack covers only that
// consumer's deliveries. The pump holds no messages when it returns.
func (p *Pump) consume() (err error) {
	if p.in, err = p.Owner.Channel(); err != nil {
		return err
	}
	defer p.Owner.NoteConsumer(false, false)
	defer p.in.Drop()
	window := max(p.window(), 1)
	prefetch := window
	if p.Left != nil {
		prefetch = int(max(min(int64(window), p.Left()), 1))
	}
	if _, err := amqpclient.Call[*wire.BasicQosOk](p.in, &wire.BasicQos{PrefetchCount: uint16(prefetch)}); err != nil {
		return err
	}
	p.stored, p.settled = p.stored[:0], 0
	p.Owner.NoteConsumer(false, true)
	consume := &wire.BasicConsume{Queue: []byte(p.From.Name), ConsumerTag: p.tag()}
	if p.Arguments != nil {
		consume.Arguments = p.Arguments().Bytes()
	}
	if err := p.in.Send(consume); err != nil {
		return err
	}
	if err = p.carryAll(window, prefetch); err != nil {
		p.giveBack()
		return err
	}
	return p.close()
}

// close makes a round trip to the queue before closing the channel. In a RabbitMQ cluster, the
// close could otherwise overtake the last acks and cause redeliveries.
func (p *Pump) close() error {
	if time.Since(p.acknowledged) < acknowledgeTime {
		_, err := amqpclient.Call[*wire.QueueDeclareOk](p.in, &wire.QueueDeclare{Queue: []byte(p.From.Name), Passive: true})
		if e, is := errors.AsType[*amqpclient.CloseError](err); is && e.Scope == amqpclient.OfChannel {
			return nil // the queue was deleted with its consumer, and the broker closed the channel
		}
	}
	return p.in.Close()
}

// carryAll forwards messages until the consumer is cancelled. It stops acknowledging before it
// cancels, because a RabbitMQ quorum queue would requeue any delivery still in flight.
func (p *Pump) carryAll(window, prefetch int) error {
	var stopping, arrived time.Time
	for hasCancelled := false; ; {
		batch, isOver, err := p.collect(max(prefetch/2, 1), !stopping.IsZero() || len(p.stored) > 0)
		if err != nil && !errtype.Is[Fatal](err) {
			return err // the batch cannot be acknowledged, so it will be redelivered
		}
		if err := errors.Join(p.carry(batch, prefetch), err); err != nil {
			return err
		}
		if len(batch) > 0 {
			arrived = time.Now()
		}
		if stopping.IsZero() && (p.ctx.Err() != nil || p.needsOtherWindow(window)) {
			stopping = time.Now()
		}
		switch {
		case isOver, p.HasYielded():
			return p.acknowledge(true)
		case stopping.IsZero() && p.Left != nil && time.Since(arrived) < withholdTime:
			err = p.acknowledgeWithinLimit(prefetch)
		case stopping.IsZero():
			if err = p.acknowledge(true); err == nil && p.From.KeepsConsumer {
				err = p.awaitCapacity(false)
			}
		case hasCancelled:
		case !p.From.IsQuorum || len(p.stored) >= prefetch || time.Since(stopping) > time.Second || len(batch) == 0 && time.Since(stopping) >= QuietTime:
			hasCancelled = true
			p.Owner.NoteConsumer(true, true)
			err = p.in.Send(&wire.BasicCancel{ConsumerTag: p.tag()})
		}
		if err != nil {
			return err
		}
	}
}

// collect waits for a message and batches it with others that have already arrived. The batch is
// empty if the pump is stopped, or is stopping and has been idle for QuietTime.
func (p *Pump) collect(most int, isStopping bool) (batch []*Delivery, isOver bool, err error) {
	p.in.Release()
	stopped, quiet := p.ctx.Done(), (<-chan time.Time)(nil)
	if isStopping {
		stopped, quiet = nil, time.After(QuietTime)
	}
	for bytes, largest := 0, 0; len(batch) < most && bytes < batchBytes; {
		e, err := p.in.Poll()
		if err != nil {
			return nil, false, err
		}
		if m, is := p.asDelivery(e.Method); is {
			if e.Size > record.MaxBatchSize {
				return batch, false, Fatal{fmt.Errorf("a message has %d bytes, and the log takes at most %d", e.Size, record.MaxBatchSize)}
			}
			size := len(e.Properties) + len(e.Body) + 256
			bytes, largest = bytes+size, max(largest, size)
			p.size, p.isFresh = max(largest, p.size-p.size/64), !m.Redelivered || p.Hold != nil && !hasCounter(e.Properties)
			batch = append(batch, &Delivery{tag: m.DeliveryTag, Message: importapi.Message{
				Exchange: m.Exchange, RoutingKey: m.RoutingKey, Properties: e.Properties, Body: e.Body,
			}})
		}
		switch e.Method.(type) {
		case *wire.BasicConsumeOk:
			p.Owner.NoteConsumer(true, false)
		case *wire.BasicCancelOk:
			return batch, true, nil
		case nil:
			if len(batch) > 0 {
				return batch, false, nil
			}
			select {
			case <-p.in.Arrived():
			case <-stopped:
				return nil, false, nil
			case <-quiet:
				return nil, false, nil
			}
		}
	}
	return batch, false, nil
}

// carry stores a batch in the target, and retries rejected messages. With a prefetch above 1, it
// may give up after refusedTime, to free the messages' memory for other queues.
func (p *Pump) carry(batch []*Delivery, prefetch int) error {
	if len(batch) == 0 {
		return nil
	}
	p.Owner.NoteTaken()
	if p.Hold != nil {
		return p.carryHolding(batch)
	}
	var since time.Time // start of the current period without progress
	for most, wait := len(batch), askEvery/4; len(batch) > 0; {
		isOpen, err := false, p.Owner.Prepare(batch)
		if err == nil {
			isOpen, err = p.store(batch[:min(most, len(batch))])
		}
		before := len(batch)
		if batch = p.withoutStored(batch); len(batch) < before {
			since, wait = time.Time{}, askEvery/4
		}
		if err == nil {
			p.Owner.NoteTrouble(nil)
			continue
		}
		p.Owner.NoteRefusal()
		if since.IsZero() {
			since = time.Now()
		}
		if !isOpen { // sending one at a time preserves order, and retrying a rejected message duplicates no others
			most, p.Refused = 1, time.Now()
		}
		if !p.Owner.IsGone(err) && p.ctx.Err() == nil {
			p.Owner.NoteTrouble(err)
		}
		holdsMany := prefetch > 1 && !p.From.KeepsConsumer && time.Since(since) > refusedTime
		if p.grace.Err() != nil || errtype.Is[Fatal](err) || !isOpen && (holdsMany || p.ctx.Err() != nil) {
			return err
		}
		if err := p.acknowledge(false); err != nil {
			return err
		}
		if isOpen {
			tick.Sleep(p.grace, wait)
		} else {
			tick.Sleep(p.ctx, wait)
		}
		wait = min(2*wait, refusedTime)
	}
	return nil
}

func (p *Pump) withoutStored(batch []*Delivery) (rest []*Delivery) {
	for _, m := range batch {
		if m.IsStored {
			p.stored = append(p.stored, m.tag)
		} else {
			rest = append(rest, m)
		}
	}
	p.Owner.NoteStored(len(batch) - len(rest))
	return rest
}

// giveBack requeues the messages that were not stored. Unlike closing the channel, this does not
// count as a failed delivery in Polylog. An unresponsive broker eventually requeues them itself.
func (p *Pump) giveBack() {
	if !p.From.IsFetched && !p.HasYielded() {
		p.Owner.NoteConsumer(true, true)
		_, _ = amqpclient.Call[*wire.BasicCancelOk](p.in, &wire.BasicCancel{ConsumerTag: p.tag()})
	}
	_ = p.acknowledge(false)
	_ = p.in.Send(&wire.BasicNack{Multiple: true, Requeue: true})
	_ = p.close()
}
