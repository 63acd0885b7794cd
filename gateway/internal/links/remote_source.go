package links

import (
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/gateway/internal/pump"
	"github.com/polylog-broker/polylog/gateway/internal/remote"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
)

const (
	// countEvery is the pause between two questions for the backlog of a remote queue.
	countEvery = 5 * time.Second
	// partitionsMax bounds the partitions of a remote stream, whose headers may say anything.
	partitionsMax = 10_000
)

// pumped joins a pump to an attempt. It is the pump's owner and its target.
type pumped struct {
	*abroad
	a       *attempt
	parcels map[*pump.Delivery]*parcel // that the target has not finished
	// isDeclared says that the definition shows the source to be a stream. Otherwise the offsets in
	// its messages do, which a queue's messages may have brought along from a stream.
	isDeclared bool
	isNew      bool // the shovel has never been a consumer of the stream
	// These are for watch. isBusy says that a message has come since its last look.
	isStream, isBusy atomic.Bool
}

func (s *abroad) carry(ctx context.Context, a *attempt, name string) error {
	o := &pumped{abroad: s, a: a, parcels: map[*pump.Delivery]*parcel{}}
	start, hasStart := a.from.consumerArguments.Get(argStreamOffset)
	o.isDeclared = hasStart || textIn(a.from.arguments, "x-queue-type") == "stream"
	if in := digest([]byte(a.sourceAddress()), []byte(s.at.vhost), []byte(name), a.from.consumerArguments.Bytes()); a.kind == Shovel {
		if a.at.In != in || a.isNoStream {
			a.at.In, a.at.Offsets, a.at.Began = in, nil, 0
		}
		if a.hasOneLog && len(a.at.Offsets) > 1 {
			a.at.Offsets = []int64{slices.Max(a.at.Offsets)}
		}
		a.isStream = o.isDeclared || len(a.at.Offsets) > 0
		if word, _ := start.Text(); o.isDeclared && a.at.Began == 0 && (!hasStart || string(word) == "next") {
			a.at.Began, o.isNew = a.b.Now().Unix(), true
		}
	}
	if err := a.begin(ctx, func() (int64, error) {
		messages, _, err := o.count(name)
		return messages, err
	}); err != nil {
		return err
	}
	o.isStream.Store(a.isStream)
	watching, stop := context.WithCancel(ctx)
	defer stop()
	a.beside(watching, func(ctx context.Context) error { return o.watch(ctx, name) })
	p := &pump.Pump{
		Owner: o, To: o, Refused: a.refused, Tag: "polylog-link", Arguments: o.arguments, Prefetch: a.window(),
		From: pump.Queue{Name: name, IsQuorum: true, CountsReturns: true}, // AMQP does not tell, so it may be one
	}
	if a.at.Of != "" {
		p.Prefetch = int(min(int64(p.Prefetch), a.at.Left))
	}
	err := p.Run(ctx, a.grace)
	a.refused = p.Refused
	if codeOf(err) == wire.PreconditionFailed && strings.Contains(err.Error(), argStreamOffset) {
		switch { // a message's own headers have misled the link
		case a.isStream && !o.isDeclared:
			a.isNoStream = true
			return errAgain
		case len(a.at.Offsets) > 1 && strings.HasSuffix(err.Error(), "0 to 0"):
			a.hasOneLog = true
			return errAgain
		}
	}
	if errors.As(err, new(pump.Fatal)) || errors.As(err, new(refusal)) {
		return err
	}
	return s.explain(err)
}

func (o *pumped) count(queue string) (messages, consumers int64, err error) {
	ok, err := ask[*wire.QueueDeclareOk](o.abroad, &wire.QueueDeclare{Queue: []byte(queue), Passive: true})
	if err != nil {
		return 0, 0, err
	}
	return int64(ok.MessageCount), int64(ok.ConsumerCount), nil
}

// watch follows the backlog. It also ends an attempt whose queue was deleted without a word to its
// consumer, which would otherwise wait for ever.
func (o *pumped) watch(ctx context.Context, queue string) error {
	for unread := 0; ctx.Err() == nil; pause(ctx, countEvery) {
		messages, consumers, err := o.count(queue)
		if codeOf(err) == wire.NotFound {
			return err
		} else if err != nil { // the link works without the figures
			return nil
		}
		if o.isStream.Load() { // its length is no backlog, and RabbitMQ counts no readers of it
			continue
		}
		o.a.noteBacklog(&messages)
		unread++
		if consumers > 0 || messages == 0 || o.isBusy.Swap(false) {
			unread = 0
		} else if unread > 2 {
			return errors.New("the source queue has lost the link's consumer")
		}
	}
	return nil
}

// arguments returns those of the next consumer. Another Polylog gets an offset for each partition,
// and reads those that the table leaves out from their beginning.
func (o *pumped) arguments() message.Table {
	at, arguments := &o.a.at, o.a.from.consumerArguments
	if !o.a.isStream {
		return arguments
	}
	if at.Began != 0 && !o.isNew { // the stream's end has moved since
		arguments = withStart(arguments, func(b *message.TableBuilder) { b.Timestamp(argStreamOffset, uint64(at.Began)) })
	}
	switch o.isNew = false; {
	case len(at.Offsets) == 0:
		return arguments
	case o.isPolylog:
		return withOffsets(arguments, at.Offsets)
	}
	return withStart(arguments, func(b *message.TableBuilder) { b.Int64(argStreamOffset, at.Offsets[0]) })
}

// pin stores where a partition begins, so that the next consumer gets a refused message again.
func (o *pumped) pin(parcels []*parcel) error {
	at, isNew := &o.a.at, false
	for _, p := range parcels {
		for p.offset >= 0 && len(at.Offsets) <= p.partition {
			at.Offsets = append(at.Offsets, -1)
		}
		if p.offset >= 0 && at.Offsets[p.partition] < 0 {
			at.Offsets[p.partition], isNew = p.offset, true
		}
	}
	if !isNew {
		return nil
	}
	return o.a.commit(o.a.grace, nil, new(publish.Gathering), publish.Plan{})
}

// Store implements pump.Target.
func (o *pumped) Store(_ context.Context, messages []*pump.Delivery) (isOpen bool, err error) {
	parcels := make([]*parcel, len(messages))
	for i, m := range messages {
		if parcels[i] = o.parcels[m]; parcels[i] == nil {
			parcels[i] = o.parcelOf(m)
		}
	}
	o.isBusy.Store(true)
	err = o.pin(parcels)
	for n := 0; len(parcels) > 0 && err == nil; parcels, messages = parcels[n:], messages[n:] {
		n, err = o.a.store(parcels)
		for _, m := range messages[:n] {
			m.IsStored = true
			delete(o.parcels, m)
		}
	}
	for i, m := range messages {
		o.parcels[m] = parcels[i]
	}
	if err != nil && !errors.As(err, new(refusal)) {
		err = pump.Fatal{Err: err}
	}
	return false, err
}

func (o *pumped) parcelOf(m *pump.Delivery) *parcel {
	a := o.a
	p := &parcel{offset: -1, in: message.Published{
		Exchange: m.Exchange, RoutingKey: m.RoutingKey, Properties: message.WithoutSections(m.Properties), Body: m.Body, Addressed: true,
	}}
	// Polylog also shows offsets to a consumer that takes from a topic, and must go on taking.
	if a.kind != Shovel || a.isNoStream || o.isPolylog && !o.isDeclared {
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
	}
	return p
}

// Room implements pump.Target. A full target refuses.
func (o *pumped) Room(context.Context, bool) (int, error) { return math.MaxInt, nil }

// Channel implements pump.Owner.
func (o *pumped) Channel() (*remote.Channel, error) {
	clear(o.parcels)
	return o.anchor.Sibling()
}

// NoteConsumer implements pump.Owner.
func (o *pumped) NoteConsumer(consumes, isChanging bool) {
	if consumes && !isChanging {
		o.a.noteReady()
	}
}

// attempt.store does and notes what these methods of pump.Owner and pump.Target are for.

func (o *pumped) Prepare([]*pump.Delivery) error { return nil }
func (o *pumped) IsGone(error) bool              { return false }
func (o *pumped) NoteTaken()                     {}
func (o *pumped) NoteStored(int)                 {}
func (o *pumped) NoteRefusal()                   {}
func (o *pumped) NoteTrouble(error)              {}
func (o *pumped) Close()                         {}
