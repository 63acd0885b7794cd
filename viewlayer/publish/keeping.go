package publish

import (
	"bytes"
	"context"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Two kinds of messages would be lost without their publisher knowing: a message that a full queue
// rejects when the publisher cannot be told, and a delayed message that is unroutable when it is
// due. A Keeper stores them elsewhere, in the WriteBatch's transaction.

// Keeper is an Admission that stores undeliverable messages which no publisher will resend.
type Keeper interface {
	// BeginKeeping starts an attempt, given the bytes that the transaction already uses. If splits is
	// set, a message that does not fit gives a *FullError. Otherwise that message is lost.
	BeginKeeping(taken int, splits bool)
	// KeepRefused keeps a message that a queue rejected. It is called instead of Admission.Refuse.
	KeepRefused(ctx context.Context, queue *topic.Topic, rec record.Record, ts int64) error
	// KeepUnrouted keeps a delayed message that is unroutable.
	KeepUnrouted(ctx context.Context, e *Envelope) error
	// AppendKept appends the operations that store the kept messages.
	AppendKept([]logstore.Op) ([]logstore.Op, error)
	// EndKeeping receives the commit's result. It returns true if the kept messages caused a failure
	// that a retry can avoid.
	EndKeeping(outcome error) (again bool)
}

// conditionalKeeper is a Keeper that routes messages, and so depends on cutovers.
type conditionalKeeper interface {
	KeptConditions(context.Context) ([]logstore.Condition, error)
}

// AddUnrouted adds a delayed message that is due, and for which its exchange has found no queue.
func (g *WriteBatch) AddUnrouted(e Envelope) {
	m := &e.Message
	for _, b := range []*[]byte{&e.Namespace, &e.Exchange, &m.Exchange, &m.RoutingKey, &m.Properties, &m.Body} {
		*b = bytes.Clone(*b)
	}
	g.limits.unrouted = append(g.limits.unrouted, e)
}

// SetAside reserves bytes of the transaction for the caller's own operations, until Reset.
func (g *WriteBatch) SetAside(bytes int) { g.bytes += bytes }

// keep passes the Keeper the refused and unrouted messages that must be kept. It adds to txn the
// operations that store them. k is nil without such messages, or if the admission is not a Keeper.
func (g *WriteBatch) keep(ctx context.Context, txn *logstore.Txn) (k Keeper, err error) {
	l := &g.limits
	if k, _ = l.admission.(Keeper); k == nil || l.missed+len(l.unrouted) == 0 {
		return nil, nil
	}
	k.BeginKeeping(WriteBatchMax-g.capacity()-g.refusedBytes(), g.Splits)
	for _, b := range g.batches.list[:g.batches.n] {
		for c, it := range b.refusedRecords() {
			if c.kept = c.keeps && !c.duplicate; c.kept {
				if err := k.KeepRefused(ctx, c.queue, it.Record(), it.Timestamp()); err != nil {
					return k, err
				}
			}
		}
	}
	for i := range l.unrouted {
		if err := k.KeepUnrouted(ctx, &l.unrouted[i]); err != nil {
			return k, err
		}
	}
	if c, ok := k.(conditionalKeeper); ok {
		conditions, err := c.KeptConditions(ctx)
		if err != nil {
			return k, err
		}
		txn.If = append(txn.If, conditions...)
	}
	txn.Do, err = k.AppendKept(txn.Do[:len(txn.Do):len(txn.Do)])
	return k, err
}

// refusedBytes returns the bytes of the bodies that the transaction omits, because all queues of
// their batch have refused them.
func (g *WriteBatch) refusedBytes() (n int) {
	for _, b := range g.batches.list[:g.batches.n] {
		if len(b.shards) > 1 && len(b.refused) == len(b.shards) { // such a batch has one message
			n += b.refused[0].bytes
		}
		for i := 0; len(b.shards) == 1 && i < len(b.refused); i++ {
			n += b.refused[i].bytes
		}
	}
	return n
}

// isFull reports whether a queue would refuse a body of this size now. The result is cached per
// queue until Reset.
func (g *WriteBatch) isFull(t *topic.Topic, bytes int) bool {
	full, known := g.schemas.fullDivertTopics[t.ID]
	if known || !refuses(t) || g.Gate == nil {
		return full
	}
	ctx := context.Background()
	if a, err := g.Gate.Admit(ctx, []*topic.Topic{t}); err == nil { // the commit reports any error
		takes, err := a.Takes(ctx, t, bytes)
		a.End(ctx)
		full = !takes && err == nil
	}
	if g.schemas.fullDivertTopics == nil {
		g.schemas.fullDivertTopics = map[topic.ID]bool{}
	}
	g.schemas.fullDivertTopics[t.ID] = full
	return full
}
