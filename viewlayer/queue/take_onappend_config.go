package queue

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
)

// A dispatch config is the key that tells the log to assign a queue's messages. The log assigns
// only new messages, so dispatch on append must be off while requeued ones exist. Every transaction
// that requeues messages therefore removes the config. Enabling dispatch on append takes three
// steps, to avoid a race with a requeue:
//
//  1. A node writes a unique mark to the config's key. A requeue would remove this mark too.
//  2. It reads the index up to the mark, and finds no requeued message.
//  3. It stores the config, on the condition that the mark is still there.

// dispatchConfigMax limits the encoded size of a dispatch config, which every publish reads. Only a
// queue with huge arguments exceeds it.
const dispatchConfigMax = 16 << 10

// dispatchConfig builds the queue's dispatch config. ok is false if dispatch on append is not
// allowed now. Call it before reading the consumers, so that its conditions cover any new consumer.
func (q *Queue) dispatchConfig() (d logstore.DispatchConfig, ok bool) {
	t, p := q.Topic(), &q.parts[0]
	noArrivals, _ := q.v.noArrivals(t.ID)
	d = logstore.DispatchConfig{
		Cursor: p.cursor.key, Receipts: q.v.index, ReceiptKey: q.subject.Key(),
		While:  []logstore.Condition{t.Unchanged(), noArrivals},
		Unless: append(partition.TransactionKeys(p.shard), q.pauseKey, ofTopic(ticketPrefix, t.ID), redeliveryMarkKey(t.ID, 0)),
	}
	// The rules may have changed since the caller checked them.
	ok = d.Size() <= dispatchConfigMax && q.mayBeAssigned() && q.Topic() == t
	return d, ok && !slices.ContainsFunc(d.Unless, func(prefix string) bool {
		key, _, _ := q.v.store.Seek(prefix)
		return strings.HasPrefix(key, prefix)
	})
}

// othersAreRegistered reports whether all consumers on other nodes are registered for dispatch on
// append. An unregistered consumer would get no messages while dispatch on append is on.
func (q *Queue) othersAreRegistered() bool {
	d := &q.onAppend
	if _, there := q.v.store.Get(d.unregistered); there && !q.isRegistered(d.unregistered) {
		return false
	}
	d.unregistered, d.hasCompetitors = "", false
	q.eachConsumerEntry(func(s consumerEntry) {
		_, o, _ := parseConsumerKey(s.key)
		d.hasCompetitors = d.hasCompetitors || o.node != q.v.node
		if o != (origin{q.v.node, q.v.epoch}) && !q.isRegistered(s.key) {
			d.unregistered = s.key
		}
	})
	return d.unregistered == ""
}

// disableOnAppend appends the operation that disables dispatch on append. It does so even if
// dispatch on append appears to be off, because this node may lag.
func (q *Queue) disableOnAppend(ops []logstore.Op) []logstore.Op {
	if t := q.Topic(); q.v.clustered && t.IsQueue() && !isShare(t) {
		return append(ops, logstore.CloseDispatchConfig(t.Shards[0]))
	}
	return ops
}

// markDispatchConfig writes a mark to the dispatch config's key if it has none, and waits until the
// index is readable up to that mark. The caller holds the asking lock.
func (q *Queue) markDispatchConfig(ctx context.Context, sh logstore.Shard, mark string, dispatchConfigUnchanged logstore.Condition) error {
	txn := logstore.Txn{Wait: logstore.Durable}
	if mark == "" {
		mark = string(q.v.uniqueValue())
		txn.If, txn.Do = []logstore.Condition{q.t.Exists(), dispatchConfigUnchanged}, []logstore.Op{logstore.MarkDispatchConfig(sh, mark)}
	}
	_, err := q.v.store.Commit(ctx, txn)
	if err == nil {
		q.onAppend.mark = mark
	}
	return err
}

// hasDispatchConfigChanged reports whether a transaction failed because another node or a requeue
// changed the dispatch config. Condition 1 guards it, both when marking and when storing.
func hasDispatchConfigChanged(err error) bool {
	var conflict *logstore.ConflictError
	return errors.As(err, &conflict) && conflict.Condition == 1
}

// hasNoneRequeued reports whether the readable part of the index has no requeued messages of the
// queue. If it is not sure, the dispatcher is woken later. The caller holds the taking lock.
func (q *Queue) hasNoneRequeued() (bool, error) {
	if q.v.requeuing.has(q.t.ID) {
		return false, nil
	}
	if err := q.v.follower.readIndex(); err != nil {
		return false, err
	}
	return q.firstRequeued() == nil, nil
}

// firstRequeued returns the record of the first requeued message, or nil. It forgets earlier ones
// that other nodes have taken. The caller holds the taking lock.
func (q *Queue) firstRequeued() *requeuedRecord {
	q.mu.Lock()
	defer q.mu.Unlock()
	for set := q.requeued[0]; !set.isEmpty(); set.pick(1) {
		if first := set.heap[0]; q.v.isRecordLive(first.rec) {
			return first
		}
	}
	return nil
}
