package exchange

import (
	"context"
	"errors"
	"fmt"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Gathering is messages that wait to be put into the log together: one batch for each shard, one
// transaction for all. It copies the messages and belongs to one goroutine. The zero value is empty.
type Gathering struct {
	converter message.Converter
	batches   []*gathered // in the order of first use; the first n are in use
	n         int
	byShard   map[logstore.Shard]*gathered
	last      *gathered // that the message before went to, most often the next one's too
	messages  int
	bytes     int
	turn      uint32
	to        []*record.Builder // where the message goes that is being added
	ops       []logstore.Op
}

// gathered is the batch for one shard.
type gathered struct {
	shard logstore.Shard
	b     *record.Builder
}

// batchesKept bounds the batches that an empty gathering keeps the memory of.
const batchesKept = 64

// FullError means that a transaction has no room for a message with all its queues.
type FullError struct{ Bytes, Queues int }

func (e *FullError) Error() string {
	return fmt.Sprintf("no room for a message of %d bytes for %d queues at once: at most %d bytes are stored together",
		e.Bytes, e.Queues, GatheringMax)
}

const (
	// GatheringMax bounds the bytes of a gathering, and shardsMax its appends. The rest of a
	// transaction is left to the operations that are committed with them.
	GatheringMax = logstore.MaxTxn - 512<<10
	shardsMax    = logstore.MaxOps / 2
	// framingMax bounds what a record takes beside its body and twice its properties.
	framingMax = 4 << 10
)

// Fits reports whether the gathering has room for a message to these topics.
func (g *Gathering) Fits(to []*topic.Topic, m *message.Published) bool {
	size := len(to) * (len(m.Body) + 2*len(m.Properties) + framingMax)
	return g.bytes+size <= GatheringMax && g.n+len(to) <= shardsMax
}

// Add adds a message for the topics that it was routed to; the time is its arrival. The error is a
// *FullError or that of message.Converter.AppendAMQP, and the message is not added then.
func (g *Gathering) Add(to []*topic.Topic, m *message.Published, nowMillis int64) error {
	if !g.Fits(to, m) {
		return &FullError{len(m.Body), len(to)}
	}
	g.to = g.to[:0]
	for _, t := range to {
		sh, err := g.partition(t, m)
		if err != nil {
			return err
		}
		g.to = append(g.to, g.batch(sh))
	}
	for i, b := range g.to {
		before := b.Size()
		if err := g.converter.AppendAMQP(b, nowMillis, m); err != nil {
			if i > 0 {
				panic("a message could be stored for one topic and not for the next: " + err.Error()) // the conversion depends on no topic, and there is room
			}
			return err
		}
		g.bytes += b.Size() - before
	}
	g.messages++
	return nil
}

// AddMoved adds a copy of a stored record, marked as moved, for the tail of a shard.
func (g *Gathering) AddMoved(sh logstore.Shard, rec record.Record, ts int64, moved message.Moved) error {
	b := g.batch(sh)
	before := b.Size()
	if err := g.converter.AppendMoved(b, rec, ts, moved); err != nil {
		return err
	}
	g.bytes += b.Size() - before
	g.messages++
	return nil
}

// partition chooses the partition of a topic with several: messages with a key go where Kafka's own producers would send them, others take turns.
func (g *Gathering) partition(t *topic.Topic, m *message.Published) (logstore.Shard, error) {
	if len(t.Shards) == 1 {
		return t.Shards[0], nil
	}
	key, err := g.converter.Key(m)
	if err != nil {
		return 0, err
	}
	if key != nil {
		return t.Shards[topic.PartitionOf(key, len(t.Shards))], nil
	}
	g.turn++
	return t.Shards[g.turn%uint32(len(t.Shards))], nil
}

// batch returns the batch for a shard.
func (g *Gathering) batch(sh logstore.Shard) *record.Builder {
	if g.last != nil && g.last.shard == sh {
		return g.last.b
	}
	e := g.byShard[sh]
	if e == nil {
		if g.n == len(g.batches) {
			g.batches = append(g.batches, &gathered{b: record.NewBuilder()})
		}
		e = g.batches[g.n]
		g.n++
		e.shard = sh
		e.b.Reset()
		if g.byShard == nil {
			g.byShard = map[logstore.Shard]*gathered{}
		}
		g.byShard[sh] = e
	}
	g.last = e
	return e.b
}

// Len returns the number of messages.
func (g *Gathering) Len() int { return g.messages }

// Bytes returns their size in the log.
func (g *Gathering) Bytes() int { return g.bytes }

// Reset takes everything out.
func (g *Gathering) Reset() {
	if len(g.batches) > batchesKept {
		clear(g.batches[batchesKept:])
		g.batches = g.batches[:batchesKept]
	}
	clear(g.byShard)
	g.n, g.last, g.messages, g.bytes = 0, nil, 0, 0
}

// AppendOps appends the operations that store the messages to those of a transaction. They are
// valid until the gathering changes.
func (g *Gathering) AppendOps(ops []logstore.Op) ([]logstore.Op, error) {
	for _, e := range g.batches[:g.n] {
		if e.b.Len() == 0 {
			continue
		}
		batch, err := e.b.Build()
		if err != nil {
			return ops, fmt.Errorf("storing messages: %w", err)
		}
		ops = append(ops, logstore.AppendBatch(e.shard, batch))
	}
	return ops, nil
}

// DropDeleted drops the messages for topics that were deleted since the messages were routed, and
// reports whether there were any. Call it after a *logstore.UnknownShardError.
func (g *Gathering) DropDeleted(s *logstore.Store) (dropped bool) {
	for _, e := range g.batches[:g.n] {
		if _, err := s.Live(e.shard); err != nil && e.b.Len() > 0 {
			e.b.Reset()
			dropped = true
		}
	}
	return dropped
}

// Commit commits a transaction together with all messages, which stay in the gathering. Topics
// that were deleted meanwhile count as reached. On an error nothing was appended, unless it is a
// *logstore.UnknownOutcomeError or *logstore.FailedError.
func (g *Gathering) Commit(ctx context.Context, s *logstore.Store, txn logstore.Txn) (err error) {
	for own := txn.Do; ; {
		clear(g.ops)
		if g.ops, err = g.AppendOps(append(g.ops[:0], own...)); err != nil {
			return err
		}
		txn.Do = g.ops
		_, err = s.Commit(ctx, txn)
		if _, unknown := errors.AsType[*logstore.UnknownShardError](err); !unknown || !g.DropDeleted(s) {
			return err
		}
	}
}
