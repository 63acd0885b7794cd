package delay

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"slices"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logging"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// The bounds of a step keep its transaction as small as a publisher's.
const (
	stepBytes   = 4 << 20
	stepRecords = 16 << 10
	readBytes   = 512 << 10
)

// step is one transaction of the scheduler. It processes the envelopes that an import has held,
// then those of the buckets that have started, and then those of the inbox. It releases each
// envelope, or moves it to the shard where it must wait.
type step struct {
	*Scheduler
	clock clock
	txn   logstore.Txn

	limit, records, bytes int
	full                  bool // the step was full, and has left some envelopes
	behind                bool // another step should follow at once

	due   *record.Builder
	moved map[string]*record.Builder // by the key of their next shard
	// deleted and unstorable count the due envelopes whose topic is gone, or which have an error.
	deleted, unstorable int64
	unheard             int64 // due envelopes that need no queue, and have none
	held                int   // due envelopes that have to wait for an import
	messages            publish.WriteBatch
	route               exchange.Route
	headers             []record.RecordHeader
}

func newStep(s *Scheduler, limit int) *step {
	st := &step{Scheduler: s, limit: limit, due: record.NewBuilder(), moved: map[string]*record.Builder{}}
	c, unchanged := readClock(s.store)
	st.clock, st.txn.If = c, []logstore.Condition{unchanged}
	st.messages.Log, st.messages.Gate, st.messages.Holds = s.store, s.opts.Router.Gate(), true
	return st
}

// isOvertaken reports whether the step failed because of a concurrent scheduler or DeleteNamespace.
func (st *step) isOvertaken(err error) bool {
	c, _ := readClock(st.store)
	return errors.Is(err, logstore.ErrConflict) || errtype.Is[*logstore.OffsetRangeError](err) || c.steps != st.clock.steps
}

func (st *step) run(ctx context.Context, inbox logstore.Shard) error {
	if err := st.takeAll(inbox); err != nil || len(st.txn.Do) == 0 {
		return err
	}
	released, err := st.openDue(ctx)
	if err != nil {
		return err
	}
	if err := st.appendMoved(ctx); err != nil {
		return err
	}
	st.txn.Do = append(st.txn.Do, clock{st.clock.tick, st.clock.steps + 1}.put())
	st.txn.Moves, st.messages.Splits = true, st.records > 1
	if err := st.messages.Commit(ctx, st.store, st.txn); err != nil {
		return err
	}
	st.released.Add(int64(released))
	st.dropped.Add(int64(st.due.Len() - released - st.held))
	st.opts.Topics.End(topic.EndDeleted, topic.Dropped, st.deleted)
	st.opts.Topics.End(topic.EndNoQueue, topic.Dropped, st.unheard)
	st.opts.Topics.End(topic.EndRefused, topic.Lost, st.unstorable)
	return nil
}

// takeAll sets the step's clock and takes as many envelopes as fit into the step.
func (st *step) takeAll(inbox logstore.Shard) error {
	b, err := nextBucket(st.store, 0)
	// The clock advances only once all started buckets are empty. Otherwise a bucket's later messages
	// could be released while its earlier ones still wait in a narrower bucket.
	now := tickAt(st.opts.Now().UnixMilli())
	if b.start > st.clock.tick || now < st.clock.tick {
		st.clock.tick = now
	}
	if err == nil {
		err = st.takeHeld()
	}
	for ; err == nil && !st.full && b.start <= st.clock.tick; b, err = nextBucket(st.store, b.start+1) {
		if err := st.takeShard(bucketKey(b.start), b.shard); err != nil {
			return err
		}
	}
	if err != nil {
		return err
	}
	taken, err := st.take(inbox)
	if taken.From < taken.To {
		st.txn.Do = append(st.txn.Do, logstore.TrimBefore(inbox, taken.To))
	}
	st.behind = st.full || st.clock.tick < now
	return err
}

// takeShard takes the envelopes of the shard that a key names, and removes both if none is left.
func (st *step) takeShard(key string, sh logstore.Shard) error {
	taken, err := st.take(sh)
	if st.full {
		st.txn.Do = append(st.txn.Do, logstore.TrimBefore(sh, taken.To))
		return err
	}
	// Another scheduler may have appended envelopes that are not readable yet.
	st.txn.If = append(st.txn.If, logstore.NextIs(sh, taken.To))
	st.txn.Do = append(st.txn.Do, logstore.DropShard(sh), logstore.Remove(key))
	return err
}

// take adds envelopes from the head of a shard to the step, and returns their offsets.
func (st *step) take(sh logstore.Shard) (logstore.Range, error) {
	first, next, err := st.store.Bounds(sh)
	taken := logstore.Range{From: first, To: first}
	for err == nil && !st.full && taken.To < next {
		var chunk logstore.Chunk
		if chunk, err = st.store.Read(sh, taken.To, readBytes, &st.buffer); err == nil {
			taken.To, err = st.takeChunk(chunk, taken.To)
		}
	}
	return taken, err
}

// takeChunk adds the envelopes from an offset on, and returns the offset after them.
func (st *step) takeChunk(chunk logstore.Chunk, from int64) (int64, error) {
	for _, batch := range chunk.Batches {
		it := batch.Iter(nil)
		for it.Next() {
			if it.Offset() >= from && !st.add(it.Record(), it.Timestamp()) {
				st.full = true
				return it.Offset(), nil
			}
		}
		if it.Err() != nil {
			return from, it.Err()
		}
	}
	return chunk.Next, nil
}

// add copies an envelope to its next destination, and reports false if the step is full.
func (st *step) add(envelope record.Record, dueMillis int64) bool {
	st.headers = envelope.AppendHeaders(st.headers[:0])
	size := len(envelope.Key) + len(envelope.Value)
	for _, h := range st.headers {
		size += 2 + len(h.Key) + len(h.Value) // each length takes a byte at least
	}
	if st.records >= st.limit || st.records > 0 && st.bytes+size > stepBytes {
		return false
	}
	st.records, st.bytes = st.records+1, st.bytes+size
	to := st.due
	if due := dueTick(dueMillis); due > st.clock.tick {
		to = st.movedTo(bucketKey(bucketFor(due, st.clock.tick)))
	}
	to.Append(dueMillis, envelope.Key, envelope.Value, st.headers)
	return true
}

// movedTo returns the batch of envelopes for the shard that a key names.
func (st *step) movedTo(key string) *record.Builder {
	b := st.moved[key]
	if b == nil {
		b = record.NewBuilder()
		st.moved[key] = b
	}
	return b
}

// appendMoved adds the appends of the envelopes that keep waiting. It first creates their missing
// shards, because a transaction cannot append to a shard that it creates.
func (st *step) appendMoved(ctx context.Context) error {
	keys := slices.Sorted(maps.Keys(st.moved))
	create := logstore.Txn{If: st.txn.If, Wait: logstore.Relaxed}
	for _, key := range keys {
		if _, exists := st.store.Get(key); !exists {
			create.Do = append(create.Do, logstore.CreateShard(key))
		}
	}
	if len(create.Do) > 0 {
		if _, err := st.store.Commit(ctx, create); err != nil {
			return err
		}
	}
	for _, key := range keys {
		raw, _ := st.store.Get(key)
		shard, err := logstore.ParseShardValue(raw)
		if err != nil {
			return err
		}
		batch, err := st.moved[key].Build()
		if err != nil {
			return err
		}
		st.txn.Do = append(st.txn.Do, logstore.AppendBatch(shard, batch))
	}
	return nil
}

// openDue batches the due messages, soonest first, and returns how many have a queue.
func (st *step) openDue(ctx context.Context) (released int, err error) {
	if st.due.Len() == 0 {
		return 0, nil
	}
	batch, err := st.due.Build()
	if err != nil {
		return 0, err
	}
	envelopes := make([]record.Record, 0, batch.Count())
	earliest := int64(math.MaxInt64)
	for it := batch.Iter(nil); it.Next(); {
		envelopes, earliest = append(envelopes, it.Record()), min(earliest, it.Timestamp())
	}
	slices.SortFunc(envelopes, func(a, b record.Record) int {
		return cmp.Or(cmp.Compare(a.TimestampDelta, b.TimestampDelta), cmp.Compare(a.OffsetDelta, b.OffsetDelta))
	})
	if err := st.opts.Router.CatchUp(ctx); err != nil {
		return 0, err
	}
	now := st.opts.Now().UnixMilli()
	st.noteOverdue(earliest, now)
	for _, envelope := range envelopes {
		switch routed, err := st.open(envelope, now); {
		case isTooLarge(err) && st.records > 1:
			return 0, err
		case err != nil: // the message would fail again, and block all others
			logging.To(st.opts.Logger).Errorf("a delayed message cannot be stored and is dropped: %v", err)
			st.unstorable++
		case routed:
			released++
		}
	}
	return released, nil
}

// open adds an envelope's message to the write batch, and reports whether it has a queue.
func (st *step) open(envelope record.Record, now int64) (routed bool, err error) {
	if publish.IsRecordEnvelope(envelope) {
		return st.openProduced(envelope, now)
	}
	if err := st.opts.Router.RouteDue(envelope, &st.route); err != nil {
		return false, err
	}
	hasQueues := len(st.route.Queues) > 0
	if hasQueues {
		if err := st.route.Message.ShortenTTL(now); err != nil {
			return false, err
		}
	}
	err = st.messages.AddCaptured(st.route.Queues, st.route.Captures, &st.route.Message, now)
	isAlone := isTooLarge(err) && st.records == 1 // no smaller step can hold its copies, so it is kept
	if (hasQueues || err != nil) && !isAlone {
		return hasQueues, err
	}
	e, err := publish.OpenEnvelope(envelope)
	e.IsTooLarge = isAlone
	if !isAlone && e.Message.Optional && bytes.Equal(e.Exchange, e.Message.Exchange) { // a topic has no subscribers
		st.unheard++
		return false, nil
	}
	e.Message = st.route.Message
	if e.Message.WithBCC != nil {
		e.Message.Properties = e.Message.WithBCC // a redrive routes by those keys too
	}
	e.Message.WithBCC, e.Message.Blind = nil, nil
	if err == nil {
		st.messages.AddUnrouted(e)
	}
	return false, err
}
