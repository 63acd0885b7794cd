package queue

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/stream"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Arguments of a stream's consumer.
const (
	argStreamOffset     = "x-stream-offset"
	argStreamFilter     = "x-stream-filter"
	argStreamUnfiltered = "x-stream-match-unfiltered"
)

// streamerPriority is the lowest priority, so that a stream consumer never blocks queue consumers.
const streamerPriority = math.MinInt64

// StreamError means that streams do not support an operation.
type StreamError struct{ Namespace, Name, Operation string }

func (e *StreamError) Error() string {
	return fmt.Sprintf("%s not supported by stream queue '%s' in vhost '%s'", e.Operation, e.Name, e.Namespace)
}

// Streams reports whether a consumer with these arguments reads the queue as a stream. Such a
// consumer removes no messages, and its deliveries have the zero Lease.
func (q *Queue) Streams(consumerArguments message.Table) bool {
	return q.rules().stream || startsIn(q.Topic(), consumerArguments)
}

func startsIn(t *topic.Topic, consumerArguments message.Table) bool {
	_, hasStart := consumerArguments.Get(argStreamOffset)
	return hasStart && t.AckPolicy == topic.Retain
}

// WouldStream reports what Streams would return for the queue that d declares, without creating it.
// It returns any error that the declaration or the stream consumer would get.
func (v *View) WouldStream(d Declaration, consumerArguments message.Table) (bool, error) {
	if v.asksForUndelivered(d) {
		return false, nil
	}
	d, err := v.withDefaultType(d)
	if err != nil {
		return false, err
	}
	s, err := v.specOf(d)
	if err == nil {
		err = v.applyVhostRules(&s, d, false)
	}
	if err != nil || !declaresStream(d.Arguments) && !startsIn(s.Preview(), consumerArguments) {
		return false, err
	}
	_, _, err = v.parseStreamConsumer(d.Name, s.Partitions, consumerArguments)
	return true, err
}

func (q *Queue) consumeStream(ctx context.Context, s Subscription) (*Consumer, error) {
	if s.NoAck {
		return nil, &StreamError{q.t.Namespace, q.t.Name, "automatic acknowledgement"}
	}
	start, filter, err := q.v.parseStreamConsumer(q.t.Name, len(q.Topic().Shards), s.Arguments)
	if err != nil {
		return nil, err
	}
	// Registering catches up with the cluster, so the start offset accounts for all confirmed
	// messages.
	reg, err := q.register(ctx, s.Exclusive, streamerPriority)
	if err != nil {
		return nil, err
	}
	reader, err := stream.Open(ctx, q.v.store, q.Topic(), start, filter)
	if err == nil && q.rules().stream {
		var first []int64
		first, err = generations{q.v}.firstOffsets(q.Topic())
		reader.SkipBelow(first)
	}
	if err != nil {
		return nil, errors.Join(q.goneOr(err), q.v.leave(ctx, reg))
	}
	st := newStreamer(q, s.Sink, streamFeed{reader})
	q.v.spawn(st.serve)
	return &Consumer{q: q, sub: s, reg: reg, streamer: st}, nil
}

func (v *View) parseStreamConsumer(name string, partitions int, args message.Table) (stream.Start, stream.Filter, error) {
	a := arguments{queue: name, table: args}
	value, _ := args.Get(argStreamOffset)
	start, err := stream.ParseStart(value, partitions, v.now().UnixMilli())
	if err != nil {
		a.refuse(argStreamOffset, err.Error())
	}
	_, unfiltered := args.Get(argStreamUnfiltered)
	value, _ = args.Get(argStreamFilter)
	filter, err := stream.ParseFilter(value, unfiltered && a.flag(argStreamUnfiltered))
	if err != nil {
		a.refuse(argStreamFilter, err.Error())
	}
	return start, filter, a.err
}
