package queue

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue/internal/claims"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A message that waits for a delayed retry stays at its offset. The transaction that ends its claim
// appends a small record to a retry shard instead of a requeue record to the index topic. A queue
// has one retry shard for each delay in use, so each shard is ordered by due time and only its head
// needs watching (settle_retrier.go).

const argRetryMin = "x-delayed-retry-min"

// retryRules say which requeued messages are delayed, and for how many milliseconds.
type retryRules struct {
	failed, requeued bool // whether to delay failed deliveries, and other requeues
	min, max         int64
	backsOff         bool // no retry type is configured, so settle_backoff.go applies
}

func readRetryMin(a *arguments, name string, r *rules) {
	r.retry.min, _ = a.number(name, 0, message.TTLMax)
	r.retry.max = r.retry.min
}

func readRetryMax(a *arguments, name string, r *rules) {
	r.retry.max, _ = a.number(name, r.retry.min, message.TTLMax)
}

func readRetryType(a *arguments, name string, r *rules) {
	kind := a.word(name, "disabled", "all", "failed", "returned")
	r.retry.failed, r.retry.requeued = kind == "all" || kind == "failed", kind == "all" || kind == "returned"
	r.retry.backsOff = false
	if r.retry.enabled() && r.retry.min == 0 {
		a.refuse(argRetryMin, "it must be at least 1 if "+name+" is '"+kind+"'")
	}
}

func (r *retryRules) enabled() bool { return r.failed || r.requeued }

func (r *retryRules) delays(why Why) bool {
	acquired, failed := why.counters(0, 0)
	if failed > 0 {
		return r.failed
	}
	return r.requeued && acquired > 0
}

// delay returns min(r.min * max(1, failed), r.max) without overflow, or the backoff.
func (r *retryRules) delay(failed uint32) int64 {
	if r.backsOff {
		return backoff(failed)
	}
	// r.min is 0 if a policy has just disabled delayed retries.
	if steps := int64(max(1, failed)); steps <= r.max/max(r.min, 1) {
		return steps * r.min
	}
	return r.max
}

// retry is a record of a retry shard. The record's timestamp is the due time, and its value these
// fields as uvarints. The reason is stored only for a dead record.
type retry struct {
	part             int
	offset           int64
	acquired, failed uint32

	isDead bool // the share group will not deliver the record again; see share_deadletters.go
	reason message.Reason
}

func (r retry) appendTo(b []byte) []byte {
	for _, n := range [...]uint64{uint64(r.part), uint64(r.offset), uint64(r.acquired), uint64(r.failed)} {
		b = binary.AppendUvarint(b, n)
	}
	if r.isDead {
		b = append(b, byte(r.reason))
	}
	return b
}

func parseRetry(value []byte) (retry, error) {
	var fields [4]uint64
	rest := value
	for i := range fields {
		n, size := binary.Uvarint(rest)
		if size <= 0 {
			return retry{}, fmt.Errorf("the value %x is not a delayed retry", value)
		}
		fields[i], rest = n, rest[size:]
	}
	r := retry{part: int(fields[0]), offset: int64(fields[1]), acquired: uint32(fields[2]), failed: uint32(fields[3])}
	if len(rest) > 0 {
		r.isDead, r.reason = true, message.Reason(rest[0])
	}
	return r, nil
}

// retryShard is the shard of one queue and one delay, with the key that names it.
type retryShard struct {
	key   string
	shard logstore.Shard
}

func (s retryShard) queueID() topic.ID { return topic.ID([]byte(s.key[len(retryPrefix):])) }

func (v *View) retryShards(prefix string) (shards []retryShard) {
	v.store.Scan(prefix, func(key string, value []byte) bool {
		if sh, err := logstore.ParseShardValue(value); err == nil { // only CreateShard puts such keys
			shards = append(shards, retryShard{key, sh})
		}
		return true
	})
	return shards
}

// countWaiting returns how many messages wait in the shards whose keys have the prefix.
func (v *View) countWaiting(prefix string) (n int64) {
	for _, s := range v.retryShards(prefix) {
		live, _ := v.store.Live(s.shard) // a shard that was dropped meanwhile has none
		n += live
	}
	return n
}

// Delayed returns how many messages wait for a retry. They are neither ready nor unacknowledged.
func (q *Queue) Delayed() int64 {
	// Retries may remain from an earlier policy, or from before an adoption.
	if r := q.rules(); !r.retry.enabled() && !r.retry.backsOff && r.topic.Imposed() == nil && !r.topic.Adopted {
		return 0
	}
	return q.v.countWaiting(ofTopic(retryPrefix, q.t.ID))
}

// retryKey returns the key that names a queue's shard for one delay.
func retryKey(id topic.ID, delay int64) string {
	if delay == neverDue {
		return ofTopic(shareDeadPrefix, id)
	}
	return string(binary.BigEndian.AppendUint64([]byte(ofTopic(retryPrefix, id)), uint64(delay)))
}

// shardForDelay finds or creates a retry shard.
func (q *Queue) shardForDelay(delay int64) (logstore.Shard, error) {
	key := retryKey(q.t.ID, delay)
	for {
		if value, ok := q.v.store.Get(key); ok {
			return logstore.ParseShardValue(value)
		}
		create := logstore.Txn{Do: []logstore.Op{logstore.CreateShard(key)}, Wait: logstore.Relaxed, FreesSpace: true}
		if _, err := q.v.commit(context.Background(), create); err != nil && !errors.Is(err, logstore.ErrConflict) {
			return 0, fmt.Errorf("delaying a message of queue '%s': %w", q.t.Name, err)
		}
	}
}

// retriesAtOnce bounds the records of a retry shard's batch, and those that one transaction
// removes.
const retriesAtOnce = 1024

// retryWriter collects the retries of one transaction. The zero value is empty.
type retryWriter struct {
	batches map[retryTarget][]*record.Builder
	value   []byte
}

type retryTarget struct {
	q     *Queue
	delay int64
}

func (w *retryWriter) add(q *Queue, by retryRules, r retry) {
	w.addAfter(q, by.delay(claims.Failures(r.failed)), r)
}

func (w *retryWriter) addAfter(q *Queue, delay int64, r retry) {
	if w.batches == nil {
		w.batches = map[retryTarget][]*record.Builder{}
	}
	to := retryTarget{q, delay}
	bs := w.batches[to]
	if len(bs) == 0 || bs[len(bs)-1].Len() == retriesAtOnce {
		bs = append(bs, record.NewBuilder())
		w.batches[to] = bs
	}
	due := q.v.now().UnixMilli() + 1 + to.delay // 1, because UnixMilli rounds down
	w.value = r.appendTo(w.value[:0])
	bs[len(bs)-1].Append(due, nil, w.value, nil)
}

// addLive adds the messages of a dead claim. Its spans may include messages that were settled.
func (w *retryWriter) addLive(q *Queue, part int, spans []claims.Span) {
	shard, _ := q.latestRules().topic.Partition(int32(part))
	for _, sp := range spans {
		for offset := sp.First; ; offset++ {
			var err error // means that the queue was deleted
			if offset, err = q.v.store.NextLive(shard, offset); err != nil || offset >= sp.End {
				break
			}
			w.add(q, q.rules().retry, retry{part: part, offset: offset, acquired: sp.Acquired, failed: sp.Failed})
		}
	}
}

// appendOps appends the operations that store the retries. If the Retrier drops an idle shard
// before they are committed, the commit fails with a *logstore.UnknownShardError and is replanned.
func (w *retryWriter) appendOps(ops []logstore.Op) ([]logstore.Op, error) {
	for to, builders := range w.batches {
		shard, err := to.q.shardForDelay(to.delay)
		if err != nil {
			return nil, err
		}
		for _, b := range builders {
			batch, err := b.Build()
			if err != nil {
				return nil, err
			}
			ops = append(ops, logstore.AppendBatch(shard, batch))
		}
	}
	return ops, nil
}
