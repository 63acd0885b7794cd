package publish

import (
	"context"
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// TransactionError means that a topic cannot take a batch of a Kafka transaction.
type TransactionError struct{ Topic, Reason string }

func (e *TransactionError) Error() string {
	return fmt.Sprintf("topic '%s' does not take these records in a transaction: %s", e.Topic, e.Reason)
}

// checkTransactional refuses a transactional batch whose effects an abort could not take back.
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

// Relocated returns the topic, and the partitions of it that the records go to, if their priorities
// put some of them outside the named partition. Otherwise it returns no partitions. A Sequence
// calls it to make those partitions part of the producer's transaction.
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
	return copyBytes(b) + min(routedOverhead*int64(b.Count()), GatheringMax)
}

// Routable is the batches of a Kafka transaction in topics with route.exchange.
type Routable struct {
	Bytes int64 // the sum of RoutingBytes
	// Each calls route for each batch, in the order of its partition.
	Each func(route func(*topic.Topic, record.Batch) error) error
	// Again says that an earlier attempt had a conflict; see commitRouted.
	Again bool
}

// CommitRoutable commits the end of a Kafka transaction together with the messages that its records
// become in other topics. Either all topics have room, or nothing is committed.
func (a *Appender) CommitRoutable(ctx context.Context, txn logstore.Txn, r Routable) error {
	defer a.Reserve(min(r.Bytes, 4*GatheringMax))()
	g := a.takeGathering()
	defer g.giveBack()
	conditioned := r.Again
	err := r.Each(func(t *topic.Topic, b record.Batch) error {
		unchanged, err := a.route(ctx, &Produced{Topic: t, Batch: b}, g)
		if !conditioned {
			txn.If, conditioned = append(txn.If, unchanged...), true
		}
		return err
	})
	if err != nil {
		return err
	}
	return g.Store(ctx, a.Store, Plan{Txn: txn, OnRefusal: StoreNone.Always})
}
