package queue

import (
	"context"
	"errors"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// This file serves consumers inside the broker that forward messages, such as shovels.

// CommitPlan is like Commit, but takes a publish.Plan. An operation on a topic needs the condition
// that the topic exists.
func (h *Holder) CommitPlan(ctx context.Context, settled []Lease, published *publish.WriteBatch, plan publish.Plan) error {
	return h.commitPlan(ctx, settled, &settlement{}, published, plan)
}

// Keeping returns a transaction that stores a message in a vhost's queue __undelivered. The caller
// commits it together with the message's settlement. The caller can retry later, so Keeping returns
// an error rather than dropping a message that it cannot keep.
func (v *View) Keeping(ctx context.Context, namespace string, m *message.Published, u message.Undelivered) (txn logstore.Txn, err error) {
	// The returned operations reference the writer's memory, so it must not come from the pool.
	p := &deadLetterWriter{v: v, now: v.now().UnixMilli(), deadLetters: publish.WriteBatch{Log: v.store}, undelivered: map[string]*topic.Topic{}, origins: map[topic.ID]string{}}
	switch f, err := p.keep(ctx, kept{Undelivered: u, namespace: namespace, otherwise: fateNotKept}, m); {
	case err != nil:
		return txn, err
	case f != fateKept:
		return txn, errors.New("cannot store the message in __undelivered")
	}
	txn.If = []logstore.Condition{p.undelivered[namespace].Exists()}
	txn.Do, err = p.deadLetters.AppendOps(nil)
	return txn, err
}

// HasConsumersFrom reports whether a consumer on any node has at least the given priority.
func (q *Queue) HasConsumersFrom(priority int64) (has bool) {
	q.eachConsumerEntry(func(s consumerEntry) { has = has || s.priority >= priority })
	return has
}

// MessagesFrom returns a stream consumer's lag, given its offset in each partition.
func (q *Queue) MessagesFrom(offsets []int64) (n int64, err error) {
	for i, sh := range q.Topic().Grown().Shards {
		var from int64
		if i < len(offsets) {
			from = max(offsets[i], 0)
		}
		more, err := partition.Count(q.v.store, sh, from, maxOffset)
		if err != nil {
			return 0, err
		}
		n += more
	}
	return n, nil
}

// Key returns the consumer's log key, which exists as long as the consumer may take messages.
func (c *Consumer) Key() string { return c.reg.key }
