package dedup

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/internal/packtest"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const window = 100

// stand is one queue with a manual clock.
type stand struct {
	t      *testing.T
	store  *logstore.Store
	topics *topic.Catalog
	queue  *topic.Topic
	now    int64
	bucket *buckettest.Faulty
}

func newStand(t *testing.T) *stand {
	faulty := buckettest.NewFaulty(buckettest.NewMemory())
	store, err := logstore.Open(logstore.Options{Dir: "log", FS: vfs.NewMem(), SegmentBytes: 1 << 20, Bucket: faulty, RemoteCache: 1})
	s := &stand{t: t, store: store, bucket: faulty}
	s.must(err)
	t.Cleanup(func() { s.must(store.Close()) })
	s.topics = topic.Open(topic.Options{Store: store, Now: time.Now, NewID: func() topic.ID { return topic.ID{1} }})
	s.queue, err = s.topics.Create(t.Context(), topic.Spec{Namespace: "/", Name: "q", Partitions: 1, DedupWindow: window})
	s.must(err)
	return s
}

func (s *stand) must(err error) {
	if err != nil {
		s.t.Helper()
		s.t.Fatal(err)
	}
}

func (s *stand) appendOf(id string) logstore.Op {
	b := record.NewBuilder()
	properties, err := (&message.Properties{Flags: message.FlagMessageID, MessageID: []byte(id)}).AppendTo(nil)
	s.must(err)
	s.must(new(message.Converter).AppendAMQP(b, s.now, &message.Published{Properties: properties}))
	batch, err := b.Build()
	s.must(err)
	return logstore.AppendBatch(s.queue.Shards[0], batch)
}

// plan returns the transaction that publishes an id, or nil for a duplicate.
func (s *stand) plan(id string) *logstore.Txn {
	c, key := NewCheck(s.store, s.now), Key(s.queue, []byte(id))
	duplicate, err := c.IsDuplicate(s.t.Context(), key)
	if s.must(err); duplicate {
		return nil
	}
	c.Take(s.queue, key, s.queue.DedupWindow)
	s.must(c.Finish(s.t.Context()))
	return &logstore.Txn{If: c.If, Do: append(c.Do, s.appendOf(id)), Wait: logstore.Relaxed}
}

func (s *stand) publish(id string) (offset int64, stored bool) {
	for txn := s.plan(id); txn != nil; txn = s.plan(id) {
		if res, err := s.store.Commit(s.t.Context(), *txn); !errors.Is(err, logstore.ErrConflict) {
			s.must(err)
			return res.Base(0), true
		}
	}
	return 0, false
}

// remove deletes a message, and returns the offset of the append among the further operations.
func (s *stand) remove(offset int64, also ...logstore.Op) int64 {
	ops := append(also, logstore.Delete(s.queue.Shards[0], logstore.Range{From: offset, To: offset + 1}))
	res, err := s.store.Commit(s.t.Context(), logstore.Txn{Do: ops, Wait: logstore.Relaxed})
	s.must(err)
	return res.Base(0)
}

func (s *stand) sweepLeaves(prefix string, want int) {
	s.t.Helper()
	_, err := Sweep(s.t.Context(), s.topics, s.now)
	s.must(err)
	got := 0
	s.store.Scan(prefix, func(string, []byte) bool { got++; return true })
	if got != want {
		s.t.Fatalf("the sweep has left %d keys, want %d", got, want)
	}
}

func TestAnIDIsTakenInItsWindowAndWhileItsMessageWaits(t *testing.T) {
	s, r := newStand(t), seed.Rand(t)
	until, offsets := map[string]int64{}, map[string]int64{}
	isTaken := func(id string) bool {
		_, waits := offsets[id]
		return waits || s.now < until[id]
	}
	for range 3000 {
		id := fmt.Sprint(r.IntN(8))
		s.now += r.Int64N(window / 8)
		offset, waits := offsets[id]
		switch n := r.IntN(20); {
		case n < 10:
			if offset, stored := s.publish(id); stored == isTaken(id) {
				t.Fatalf("id %s at %d: stored is %v; it waits: %v, until %d", id, s.now, stored, waits, until[id])
			} else if stored {
				until[id], offsets[id] = s.now+window, offset
			}
		case n == 10:
			taken := 0
			for id := range until {
				if isTaken(id) {
					taken++
				}
			}
			s.sweepLeaves(idPrefix, taken)
		case waits && n < 14: // a requeue to the tail
			offsets[id] = s.remove(offset, s.appendOf(id))
		case waits:
			s.remove(offset)
			delete(offsets, id)
		}
	}
}

func TestOnlyOneOfTwoRacingPublishersStoresAnID(t *testing.T) {
	s := newStand(t)
	for range 2 { // a new id, then a free one that is not forgotten
		slower := s.plan("a")
		offset, _ := s.publish("a")
		if _, err := s.store.Commit(t.Context(), *slower); !errors.Is(err, logstore.ErrConflict) {
			t.Fatalf("got %v, want a conflict", err)
		}
		s.remove(offset)
		s.now += window
	}
}

func TestIDsOfABacklogLastAsLongAsItsQueue(t *testing.T) {
	const backlog = logstore.MaxConditions + 1
	s := newStand(t)
	for i := range backlog {
		s.publish(fmt.Sprint(i))
	}
	s.now += window
	s.sweepLeaves(idPrefix, backlog)
	s.must(s.topics.Delete(t.Context(), s.queue))
	s.sweepLeaves("dedup/", 0)
}

func TestAnIDIsTakenWhileItsMessageWaitsBehindAnOpenTransaction(t *testing.T) {
	t.Parallel()
	const producer = 7
	s, b := newStand(t), record.NewBuilder()
	b.SetTransactional(true)
	b.SetProducer(producer, 0, 0)
	b.Append(s.now, nil, []byte("open"), nil)
	batch, err := b.Build()
	s.must(err)
	var txn logstore.Txn
	s.must(partition.Open(s.store, &txn, s.queue.Shards[0], producer))
	txn.Do = append(txn.Do, logstore.AppendBatch(s.queue.Shards[0], batch))
	_, err = s.store.Commit(t.Context(), txn)
	s.must(err)

	offset, _ := s.publish("published again")
	s.publish("swept")
	s.now += window
	if _, stored := s.publish("published again"); stored {
		t.Error("a duplicate is stored")
	}
	s.sweepLeaves(idPrefix, 2)
	s.remove(offset, partition.Close(s.queue.Shards[0], producer))
	s.publish("after the commit")
	s.now += window
	s.sweepLeaves(idPrefix, 2)
}

func TestAKafkaRecordDoesNotFreeTheIDThatItHasCopied(t *testing.T) {
	t.Parallel()
	s, b := newStand(t), record.NewBuilder()
	s.publish("a")
	b.Append(s.now, nil, []byte("result"), []record.RecordHeader{{Key: []byte("message-id"), Value: []byte("a")}})
	batch, err := b.Build()
	s.must(err)
	res, err := s.store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.AppendBatch(s.queue.Shards[0], batch)}})
	s.must(err)
	s.now += window
	s.sweepLeaves(idPrefix, 1) // it locates the message
	s.remove(res.Base(0))
	if _, stored := s.publish("a"); stored {
		t.Error("the duplicate of a waiting message is stored")
	}
}

func TestAMoveAllocatesNoHeaders(t *testing.T) {
	s, b := newStand(t), record.NewBuilder()
	b.Append(s.now, nil, nil, []record.RecordHeader{{Key: []byte("type"), Value: []byte("order")}})
	batch, err := b.Build()
	s.must(err)
	it := batch.Iter(nil)
	it.Next()
	if n := testing.AllocsPerRun(100, func() { AppendMoved(nil, s.store, s.queue, it.Record(), 0) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

// An upload that began before the queue adopted its topic can end after the first ids.
func TestMessagesAroundAPackAreLocatedWithoutTheBucket(t *testing.T) {
	s, b := newStand(t), record.NewBuilder()
	packtest.Start(s.store)
	s.publish("before")
	b.Append(0, nil, make([]byte, packtest.Large), nil)
	batch, err := b.Build()
	s.must(err)
	ops := []logstore.Op{logstore.AppendBatch(s.queue.Shards[0], batch)}
	_, err = s.store.Commit(t.Context(), logstore.Txn{Do: ops, Packed: s.store.Pack(t.Context(), ops)})
	s.must(err)
	s.publish("behind")
	s.bucket.Set(buckettest.Fail)
	s.now += 2 * window
	for _, id := range []string{"before", "behind"} {
		if _, stored := s.publish(id); stored {
			t.Errorf("the message %s the pack is stored twice", id)
		}
	}
}
