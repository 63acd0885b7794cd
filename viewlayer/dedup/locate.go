package dedup

import (
	"context"
	"errors"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const readBytes = 256 << 10

// locate stores the offsets of a queue's messages in the keys of their ids. A publisher cannot do
// that, because it learns the offsets after its commit. locate reads each message once.
func locate(ctx context.Context, s *logstore.Store, queue *topic.Topic) error {
	// A key is visible before its message is readable.
	if err := s.AwaitDurable(ctx); err != nil {
		return err
	}
	for _, sh := range queue.Grown().Shards {
		l := locator{store: s, queue: queue, shard: sh}
		err := l.run(ctx)
		if _, deleted := errors.AsType[*logstore.UnknownShardError](err); err != nil && !deleted {
			return err
		}
	}
	return nil
}

// AppendMoved appends operations for the transaction that moves the message at this offset to the
// tail of its queue. locate can miss a message that moves during the search. The move therefore
// changes the ID's key, so that a publisher that has meanwhile found the ID unused gets a conflict.
func AppendMoved(ops []logstore.Op, s *logstore.Store, queue *topic.Topic, rec record.Record, offset int64) []logstore.Op {
	if queue.DedupWindow == 0 {
		return ops
	}
	key, raw := lookUp(s, queue, rec)
	if raw == nil {
		return ops
	}
	return append(ops, logstore.Put(key, entry{until: decode(raw).until, offset: offset + 1}.encode()))
}

// lookUp returns the key of a record's id and its value, which is nil if the queue knows no such
// id. A Kafka record reserves no ID, even if it has copied the ID of a queued message.
func lookUp(s *logstore.Store, queue *topic.Topic, rec record.Record) (key string, raw []byte) {
	var few [32]record.RecordHeader
	if id := message.DedupID(rec.AppendHeaders(few[:0])).Bytes; len(id) > 0 && !message.IsFromKafka(rec) {
		key = Key(queue, id)
		raw, _ = s.Get(key)
	}
	return key, raw
}

// locator locates the messages of one partition.
type locator struct {
	store *logstore.Store
	queue *topic.Topic
	shard logstore.Shard
	txn   logstore.Txn
}

func (l *locator) run(ctx context.Context) error {
	key := readPrefix + string(numbers(int64(l.shard)))
	_, end, err := l.store.Bounds(l.shard)
	for err == nil || errors.Is(err, logstore.ErrConflict) {
		raw, _ := l.store.Get(key)
		var from, next int64
		// Records move to the bucket only while a queue does not deduplicate, so they hold no ids.
		if from, err = l.store.NextLive(l.shard, max(number(raw, 0), l.store.Floor(l.shard))); err != nil || from >= end {
			break
		}
		err = l.store.Memory().Run(ctx, budget.Scratch, 1, func(memory *budget.Reservation) (err error) {
			l.txn = logstore.Txn{If: []logstore.Condition{logstore.KeyUnchanged(key, raw)}, Wait: logstore.Relaxed}
			next, err = l.read(from, memory)
			return err
		})
		if err == nil {
			l.txn.Do = append(l.txn.Do, logstore.Put(key, numbers(next)))
			_, err = l.store.Commit(ctx, l.txn)
		}
	}
	return err
}

// read adds the offsets of some messages to the transaction, and returns the offset after them.
func (l *locator) read(from int64, memory *budget.Reservation) (next int64, err error) {
	// Messages also wait behind an open transaction. The transaction's own records come from Kafka,
	// and reserve no IDs.
	r := partition.Reader{Memory: memory, PassOpen: true, HeadersOnly: true}
	if _, err := r.Load(l.store, l.shard, from, readBytes); err != nil {
		return from, err
	}
	for r.NextBatch(true) {
		for r.Next() {
			if len(l.txn.Do) == IDsMax {
				return r.Offset(), nil
			}
			l.note(r.Record(), r.Offset())
		}
	}
	return r.Resume(), r.Err()
}

func (l *locator) note(rec record.Record, offset int64) {
	if key, raw := lookUp(l.store, l.queue, rec); raw != nil {
		l.txn.If = append(l.txn.If, logstore.KeyIs(key, raw))
		l.txn.Do = append(l.txn.Do, logstore.Put(key, entry{decode(raw).until, l.shard, offset}.encode()))
	}
}
