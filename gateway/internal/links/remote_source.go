package links

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/polylog-broker/polylog/gateway/internal/pump"
	"github.com/polylog-broker/polylog/gateway/internal/remote"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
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
}

func (s *abroad) carry(ctx context.Context, a *attempt, name string) error {
	count := func() (int64, error) {
		ok, err := ask[*wire.QueueDeclareOk](s, &wire.QueueDeclare{Queue: []byte(name), Passive: true})
		if err != nil {
			return 0, err
		}
		a.noteBacklog(int64(ok.MessageCount))
		return int64(ok.MessageCount), nil
	}
	o := &pumped{abroad: s, a: a, parcels: map[*pump.Delivery]*parcel{}}
	_, hasStart := a.from.consumerArguments.Get(argStreamOffset)
	o.isDeclared = hasStart || textIn(a.from.arguments, "x-queue-type") == "stream"
	if in := digest([]byte(s.at.vhost), []byte(name), a.from.consumerArguments.Bytes()); a.kind == Shovel {
		if a.at.In != in || a.isNoStream {
			a.at.In, a.at.Offsets = in, nil
		}
		a.isStream = o.isDeclared || len(a.at.Offsets) > 0
	}
	if err := a.begin(ctx, count); err != nil {
		return err
	}
	counting, stop := context.WithCancel(ctx)
	defer stop()
	a.helpers.Go(func() {
		for counting.Err() == nil {
			if _, err := count(); err != nil { // the link works without the figure
				return
			}
			pause(counting, countEvery)
		}
	})
	p := &pump.Pump{
		Owner: o, To: o, Refused: a.refused, Tag: "polylog-link", Arguments: o.arguments, Prefetch: a.window(),
		From: pump.Queue{Name: name, IsQuorum: true, CountsReturns: true}, // AMQP does not tell, so it may be one
	}
	if a.at.Of != "" {
		p.Prefetch = int(min(int64(p.Prefetch), a.at.Left))
	}
	err := p.Run(ctx, a.grace)
	a.refused = p.Refused
	if codeOf(err) == wire.PreconditionFailed && a.isStream && !o.isDeclared {
		a.isNoStream = true
		return errAgain
	}
	if errors.As(err, new(pump.Fatal)) || errors.As(err, new(refusal)) {
		return err
	}
	return s.explain(err)
}

func (o *pumped) arguments() message.Table {
	if offsets := o.a.at.Offsets; o.a.isStream && len(offsets) > 0 {
		if resuming, err := withOffsets(o.a.from.consumerArguments, offsets, len(offsets) > 1); err == nil {
			return resuming
		}
	}
	return o.a.from.consumerArguments
}

// Store implements pump.Target.
func (o *pumped) Store(_ context.Context, messages []*pump.Delivery) (isOpen bool, err error) {
	parcels := make([]*parcel, len(messages))
	for i, m := range messages {
		if parcels[i] = o.parcels[m]; parcels[i] == nil {
			parcels[i] = o.parcelOf(m)
		}
	}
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
	if partition, is := v.Int(); is && o.isPolylog && partition > 0 && partition < partitionsMax {
		p.partition = int(partition)
	}
	if has && offset >= 0 && offset < math.MaxInt64 {
		p.offset, a.isStream = offset, true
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
