package publish

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// TransactionError means that a topic cannot accept a batch of a Kafka transaction.
type TransactionError struct{ Topic, Reason string }

func (e *TransactionError) Error() string {
	return fmt.Sprintf("topic '%s' cannot accept these records in a transaction: %s", e.Topic, e.Reason)
}

// checkTransactional refuses a transactional batch whose effects an abort could not undo.
func (p *Produced) checkTransactional() error {
	switch {
	case !p.Batch.Transactional():
		return nil
	case p.delayed:
		return &TransactionError{p.Topic.Name, "a record asks for a delay"}
	case p.Topic.Overflow != topic.Unlimited:
		return &TransactionError{p.Topic.Name, "its queue has a length limit"}
	}
	return nil
}

// Relocated returns the topic and the partitions that receive the batch's records, if priorities
// move any record out of the partition that the producer chose. Otherwise partitions is nil. A
// Sequence uses it to add those partitions to the producer's transaction.
func (p *Produced) Relocated() (t *topic.Topic, partitions []int32) {
	if !p.misplaced {
		return p.Topic, nil
	}
	t = p.Topic.Grown()
	for part, sh := range t.Shards {
		if slices.Contains(p.shards, sh) {
			partitions = append(partitions, int32(part))
		}
	}
	return t, partitions
}

// RoutingBytes returns about how much memory routing a batch takes.
func RoutingBytes(b record.Batch) int64 {
	return copyBytes(b) + overheadOfRouting(b)
}

// Routable lists the batches of a Kafka transaction in topics with route.exchange.
type Routable struct {
	Bytes int64 // the sum of RoutingBytes
	// Each calls route for each batch, in offset order within each partition.
	Each func(route func(*topic.Topic, record.Batch) error) error
	// EachIn replaces Each if it is set. It also names the partition, which a cutover needs.
	EachIn func(route func(*topic.Topic, int32, record.Batch) error) error
	// Again means that an earlier attempt had a conflict; see requireOnce.
	Again bool
}

func (r *Routable) each(route func(*topic.Topic, int32, record.Batch) error) error {
	if r.EachIn != nil {
		return r.EachIn(route)
	}
	return r.Each(func(t *topic.Topic, b record.Batch) error { return route(t, 0, b) })
}

// commitIfRoutable stores a transactional batch after checking that CommitRoutable will be able to
// route the whole Kafka transaction. Producers such as Flink cannot resend acknowledged records, so
// a rejection at commit would be too late. g must be empty.
func (a *Appender) commitIfRoutable(ctx context.Context, txn logstore.Txn, p *Produced, g *WriteBatch) (logstore.Result, error) {
	var stored []byte
	if p.TotalKey != "" {
		stored, _ = a.Store.Get(p.TotalKey)
	}
	total, err := decodeTotal(stored)
	if err != nil {
		return logstore.Result{}, err
	}
	g.sizeMeter = &sizeMeter{routedTotal: total, newest: map[logstore.Shard]uint64{}}
	turn := g.turn
	unchanged, err := a.route(ctx, p, g)
	if err != nil {
		return logstore.Result{}, err
	}
	if err := g.firstViolation(); err != nil {
		g.ReportViolations()
		return logstore.Result{}, err
	}
	txn.If = p.requireOnce(txn.If, unchanged)
	g.sizeMeter.finish(g.turn != turn, p.misplaced)
	total.ids += g.limits.keys
	if _, err := g.ApplyCutovers(ctx, a.Store); err != nil { // an omitted copy needs no space
		return logstore.Result{}, err
	}
	if err := g.admitTotal(ctx, p, total); err != nil {
		return logstore.Result{}, a.confirmRefusal(ctx, err, p.TotalKey, stored)
	}
	if p.TotalKey != "" {
		txn.If = append(txn.If, logstore.KeyUnchanged(p.TotalKey, stored))
		txn.Do = append(txn.Do, logstore.Put(p.TotalKey, total.encode()))
	}
	return a.Store.Commit(ctx, txn)
}

// admitTotal refuses a batch whose transaction would not fit the log or a queue. Otherwise it adds
// the write batch's messages to the total's backlogs. It stores and dead-letters nothing, because
// the records are not committed.
func (g *WriteBatch) admitTotal(ctx context.Context, p *Produced, total *routedTotal) error {
	if reason := total.excess(); reason != "" {
		return &TransactionError{p.Topic.Name, reason + "; commit more often"}
	}
	if g.Gate == nil || !slices.ContainsFunc(g.limits.queues, refuses) {
		return nil
	}
	gate := &backlogGate{Gate: g.Gate, earlier: total.topics}
	g.Gate = gate
	full, err := g.admit(ctx)
	g.endAdmission(ctx, false)
	if err != nil {
		return err
	}
	if full != nil {
		return &TransactionError{p.Topic.Name, (&OverflowError{full.Namespace, full.Name}).Error()}
	}
	total.topics = gate.after
	return nil
}

// confirmRefusal returns the refusal, or logstore.ErrConflict if the total was outdated. A node
// that lags may have read the total of the producer's previous transaction.
func (a *Appender) confirmRefusal(ctx context.Context, refusal error, key string, read []byte) error {
	if read == nil {
		return refusal
	}
	if err := a.Store.CatchUp(ctx); err != nil {
		return err
	}
	if newest, _ := a.Store.Get(key); !bytes.Equal(newest, read) {
		return logstore.ErrConflict
	}
	return refusal
}

// CommitRoutable commits the end of a Kafka transaction together with the routed copies of its
// records. The records were accepted when they were produced, so the copies may exceed length
// limits, wait for an import, or be diverted by a changed schema. The commit is rejected, as a
// whole, only if the exchange, its bindings or the topic's route have changed.
func (a *Appender) CommitRoutable(ctx context.Context, txn logstore.Txn, r Routable) (err error) {
	defer a.Reserve(min(r.Bytes, 4*WriteBatchMax))()
	for _, l := range [...]layout{mixed, copied, shared} {
		err = a.commitWithLayout(ctx, txn, r, l)
		if !errtype.Is[*FullError](err) && !errtype.Is[*logstore.LimitError](err) {
			break
		}
	}
	return err
}

func (a *Appender) commitWithLayout(ctx context.Context, txn logstore.Txn, r Routable, l layout) error {
	g := a.takeWriteBatch()
	defer g.recycle()
	g.Holds, g.layout = true, l
	if g.Gate != nil {
		g.Gate = Overfilling(g.Gate)
	}
	conditioned := r.Again
	err := r.each(func(t *topic.Topic, partition int32, b record.Batch) error {
		unchanged, err := a.route(ctx, &Produced{Topic: t, Partition: partition, Batch: b, atCommit: true}, g)
		if !conditioned {
			txn.If, conditioned = slices.Concat(txn.If, unchanged), true
		}
		return err
	})
	if err != nil {
		return err
	}
	return g.Store(ctx, a.Store, Plan{Txn: txn, OnRefusal: RollBack.Always, Reroutes: !r.Again && a.Store.IsFollowing()})
}
