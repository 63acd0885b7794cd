package links

import (
	"cmp"
	"context"
	"errors"
	"math"
	"strings"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/gateway/links/amqpclient"
	"github.com/polylog-broker/polylog/gateway/links/pump"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/internal/tick"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

const (
	// countEvery is the interval between queries for a remote queue's backlog.
	countEvery = 5 * time.Second
	// partitionsMax limits the partitions of a remote stream, because its message headers are not
	// trusted.
	partitionsMax = 10_000
	// silentBeats is the number of missed heartbeats after which a broker has certainly closed a
	// connection.
	silentBeats = 4
)

// pumped connects a pump to an attempt. It implements pump.Owner and pump.Target.
type pumped struct {
	*remoteVhost
	a    *attempt
	held map[*pump.Delivery]*heldMessage // the messages that the target has not finished
	// isDeclared means that the definition, or a remote Polylog, says that the source is a stream.
	// Otherwise the link infers it from the offsets in the messages, although a queue's messages may
	// carry offsets from an earlier stream.
	isDeclared bool
	isNew      bool // the shovel has never consumed from the stream
	// These fields are read by watch. isBusy means that a message has arrived since its last check.
	isStream, isBusy, isStoring atomic.Bool
	places                      places
}

func (s *remoteVhost) carry(ctx context.Context, a *attempt, name string) error {
	o := &pumped{remoteVhost: s, a: a, held: map[*pump.Delivery]*heldMessage{}}
	if a.kind != Shovel || a.from.queue == "" {
		a.at.Began = 0 // an earlier definition may have read a stream
	} else if err := o.findStart(name); err != nil {
		return err
	}
	// A hung former leader keeps its messages until its connection closes, and later messages would
	// overtake them. AMQP does not reveal a consumer's owner, so a consumer that outlasts the
	// heartbeat timeout must be another client's.
	mayBeHeld := a.kind == Shovel && !a.isStream && a.atRaw != nil && a.runner.isNewLeader(silentBeats*s.at.heartbeat)
	if mayBeHeld && a.awaitNoConsumer(ctx, s, name) != nil {
		return s.explain(errors.New("the queue has another consumer, which may be a former leader"))
	}
	if err := a.begin(ctx, func() (int64, error) {
		messages, _, err := o.count(name)
		return messages, err
	}); err != nil {
		return err
	}
	o.isStream.Store(a.isStream)
	pumping, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	a.opening.drain.Store(&stop)
	defer a.opening.drain.Store(nil)
	a.beside(pumping, func(ctx context.Context) error { return o.watch(ctx, name, func() { stop(nil) }) })
	p := &pump.Pump{
		Owner: o, To: o, Hold: a.lifetime, IsBlocked: a.isBlocked,
		Tag: cmp.Or(a.consumerTag, "polylog-link"), Arguments: o.arguments, Prefetch: a.window(),
		From: pump.Queue{Name: name, IsQuorum: true, CountsReturns: true}, // AMQP does not reveal the queue type, so assume a quorum queue
	}
	if a.demand != nil && !a.demand.gatesStores {
		p.Prefetch = a.demand.prefetch
	}
	if a.at.Of != "" && !a.isStream {
		p.Left = func() int64 { return a.at.Left }
	}
	first := a.target
	err := p.Run(pumping, a.grace)
	a.isBlocked = p.IsBlocked
	if o.places.rewind(&a.at) {
		a.b.Log.Warnf("%s cannot find its last forwarded message in the stream, which may have been recreated; restarting from the first message", a.link)
		return cmp.Or(a.save(a.grace), errAgain)
	}
	if lost, is := errors.AsType[lostTarget](context.Cause(pumping)); is && err == nil && a.target == first {
		return lost.error
	}
	if err == nil && ctx.Err() == nil { // the target has recovered, or a missing message has arrived after all
		return errAgain
	}
	// The link has guessed that RabbitMQ's queue is a stream, or a message's headers have misled it.
	isGuess := !s.isPolylog && !o.isDeclared && (a.isStream || a.at.Began != 0)
	if isGuess && codeOf(err) == wire.PreconditionFailed && strings.Contains(err.Error(), argStreamOffset) {
		a.isNoStream = true
		return errAgain
	}
	if errtype.Is[pump.Fatal](err) || errtype.Is[refusal](err) {
		return err
	}
	return s.explain(err)
}

func (s *remoteVhost) count(queue string) (messages, consumers int64, err error) {
	ok, err := ask[*wire.QueueDeclareOk](s, &wire.QueueDeclare{Queue: []byte(queue), Passive: true})
	if err != nil {
		return 0, 0, err
	}
	return int64(ok.MessageCount), int64(ok.ConsumerCount), nil
}

// watch monitors the backlog. It also ends an attempt whose queue was deleted without notifying its
// consumer, which would otherwise wait forever. It stops an attempt whose stream ends before the
// link's position.
func (o *pumped) watch(ctx context.Context, queue string, stop func()) error {
	defer o.a.noteStandby(false)
	for unread, shared, passed := 0, 0, 0; ctx.Err() == nil; tick.Sleep(ctx, countEvery) {
		messages, consumers, err := o.count(queue)
		if codeOf(err) == wire.NotFound {
			return err
		} else if err != nil { // the link works without the statistics
			return nil
		}
		isBusy := o.isBusy.Swap(false) || o.isStoring.Load()
		if o.isStream.Load() { // a stream's length is not a backlog, and RabbitMQ does not count its readers
			if o.places.isBeyond(messages, isBusy) {
				stop()
			}
			continue
		}
		o.a.noteBacklog(&messages)
		shared++
		if consumers < 2 || o.a.kind != FederatedExchange {
			shared = 0
		} else if shared > 1 {
			return o.sharedError(o.a.link, queue)
		}
		// AMQP does not tell a consumer that it is on standby. The sign is that messages are waiting but
		// none arrives.
		passed++
		if consumers < 2 || messages == 0 || isBusy || o.a.kind != Shovel {
			passed = 0
		}
		o.a.noteStandby(passed > 2)
		unread++
		if consumers > 0 || messages == 0 || isBusy {
			unread = 0
		} else if unread > 2 {
			return errors.New("the link's consumer is no longer registered on the source queue")
		}
	}
	return nil
}

// Store implements pump.Target.
func (o *pumped) Store(_ context.Context, batch []*pump.Delivery) (isOpen bool, err error) {
	o.isBusy.Store(true)
	o.isStoring.Store(true)
	defer o.isStoring.Store(false)
	var held []*heldMessage
	var messages []*pump.Delivery
	for _, m := range batch {
		p := o.held[m]
		if p == nil {
			p = o.hold(m)
			if m.IsStored, err = o.places.check(p); err != nil {
				return false, pump.Fatal{Err: err}
			}
		}
		if !m.IsStored {
			held, messages = append(held, p), append(messages, m)
		}
	}
	err = o.pin(held)
	for n := 0; len(held) > 0 && err == nil; held, messages = held[n:], messages[n:] {
		n, err = o.a.storeOrReopen(held)
		for _, m := range messages[:n] {
			m.IsStored = true
			delete(o.held, m)
		}
	}
	for i, m := range messages {
		o.held[m] = held[i]
	}
	if err != nil && !errtype.Is[refusal](err) {
		err = pump.Fatal{Err: err}
	}
	return false, err
}

func (o *pumped) hold(m *pump.Delivery) *heldMessage {
	a := o.a
	p := &heldMessage{offset: -1, in: message.Published{
		Exchange: m.Exchange, RoutingKey: m.RoutingKey, Properties: message.WithoutSections(m.Properties), Body: m.Body, Addressed: true,
	}}
	// Polylog also sends offsets to a consumer that consumes a topic as a queue, and that consumer
	// must not switch to reading by offset.
	if a.kind != Shovel || a.from.queue == "" || a.isNoStream || o.isPolylog && !o.isDeclared {
		return p
	}
	var props message.Properties
	if props.Parse(p.in.Properties) != nil {
		return p
	}
	v, _ := props.Headers.Get(message.HeaderStreamOffset)
	offset, has := v.Int()
	v, _ = props.Headers.Get(message.HeaderPartition)
	if partition, is := v.Int(); is && o.isPolylog && !a.hasOneLog && partition > 0 && partition < partitionsMax {
		p.partition = int(partition)
	}
	if has && offset >= 0 && offset < math.MaxInt64 {
		p.offset, a.isStream = offset, true
		o.isStream.Store(true)
		a.noteBacklog(nil)
	} else if !a.isStream {
		a.at.IsQueue, a.at.Began = true, 0
	}
	return p
}

// FreeSpace implements pump.Target. The link does not begin to consume for a target that is known
// to be blocked, so that restarts during the wait requeue nothing.
func (o *pumped) FreeSpace(ctx context.Context, ask bool) (int, error) {
	if !ask || o.a.isStream {
		return math.MaxInt, nil
	}
	why := o.a.target.blocker(ctx)
	if why == nil {
		return math.MaxInt, nil
	}
	o.isNew = false // if the source turns out to be a stream, its end will have moved meanwhile
	o.isBusy.Store(true)
	o.a.noteStored(0, why)
	return 0, nil
}

// Channel implements pump.Owner.
func (o *pumped) Channel() (*amqpclient.Channel, error) {
	clear(o.held)
	return o.anchor.Sibling()
}

// NoteConsumer implements pump.Owner.
func (o *pumped) NoteConsumer(consumes, isChanging bool) {
	if consumes && !isChanging {
		o.a.noteReady()
	}
}

// These methods of pump.Owner and pump.Target do nothing, because attempt.store does their work.

func (o *pumped) Prepare([]*pump.Delivery) error { return nil }
func (o *pumped) IsGone(error) bool              { return false }
func (o *pumped) NoteTaken()                     {}
func (o *pumped) NoteStored(int)                 {}
func (o *pumped) NoteRefusal()                   {}
func (o *pumped) NoteTrouble(error)              {}
func (o *pumped) Close()                         {}
