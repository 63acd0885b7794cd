package topic

import (
	"context"
	"fmt"

	"github.com/polylog-broker/polylog/logstore"
)

// GrowthError means that a topic already has at least the requested number of partitions.
type GrowthError struct {
	Name        string
	Has, Wanted int
}

func (e *GrowthError) Error() string {
	if e.Has == e.Wanted {
		return fmt.Sprintf("topic '%s' has %d partitions already", e.Name, e.Has)
	}
	return fmt.Sprintf("topic '%s' has %d partitions, and cannot have fewer (%d)", e.Name, e.Has, e.Wanted)
}

// FixedPartitionsError means that partitions cannot be added to this topic.
type FixedPartitionsError struct{ Name, Reason string }

func (e *FixedPartitionsError) Error() string {
	return fmt.Sprintf("partitions cannot be added to '%s': %s", e.Name, e.Reason)
}

// grower is a Dependent that takes part in the transaction that adds partitions.
type grower interface {
	Growing(t *Topic, partitions int) (logstore.Txn, error)
}

// CheckGrowth returns the error that Grow would return, and changes nothing.
func (c *Catalog) CheckGrowth(t *Topic, partitions int) error {
	fixed := func(reason string) error { return &FixedPartitionsError{t.Name, reason} }
	switch {
	case partitions <= len(t.Shards):
		return &GrowthError{t.Name, len(t.Shards), partitions}
	case partitions > PartitionsMax:
		return &PartitionsError{partitions}
	case t.IsReadOnly():
		return fixed("the topic is the broker's own")
	case t.Priorities.areSeveral():
		return fixed("its partitions hold message priorities, as in every queue with x-max-priority " +
			"and every quorum queue that has had messages of several priorities")
	case !t.IsQueue() && t.Arguments != nil:
		return fixed("a stream has one partition")
	case t.MovedTo != "" && partitions > MovedPartitionsMax:
		return fixed(fmt.Sprintf("a moved queue has at most %d", MovedPartitionsMax))
	}
	return nil
}

// Grow adds empty partitions durably, until the topic has the given number. This disables a quorum
// queue's priorities. The error is a *GrowthError, a *PartitionsError, a *FixedPartitionsError, an
// *UnknownError if the topic is gone, or the store's.
func (c *Catalog) Grow(ctx context.Context, t *Topic, partitions int) error {
	return c.update(ctx, t, func(t *Topic) error {
		txn, err := c.growth(t, partitions)
		if err != nil {
			return err
		}
		_, err = c.store.Commit(ctx, txn)
		t.Audit(ctx, "grow", map[string]any{"partitions": partitions}, err)
		if err != nil {
			return fmt.Errorf("adding partitions to topic '%s': %w", t.Name, err)
		}
		c.changed(t)
		return nil
	})
}

func (c *Catalog) growth(t *Topic, partitions int) (txn logstore.Txn, err error) {
	if err := c.CheckGrowth(t, partitions); err != nil {
		return txn, err
	}
	txn.If = append(txn.If, t.Unchanged())
	grown := *t
	grown.Priorities = nil
	if err := c.admit(&txn, t, &grown, partitions); err != nil {
		return txn, err
	}
	if err := c.store.Memory().AdmitState((partitions - len(t.Shards)) * partitionBytes); err != nil {
		return txn, err
	}
	err = c.addPartitions(&txn, t, partitions)
	txn.Do = append(txn.Do, logstore.Put(t.key, grown.encode(partitions)))
	return txn, err
}

// addPartitions adds to txn the shards that a topic lacks, and the views' state for them.
func (c *Catalog) addPartitions(txn *logstore.Txn, t *Topic, partitions int) error {
	if partitions <= len(t.Shards) {
		return nil
	}
	for i := len(t.Shards); i < partitions; i++ {
		txn.Do = append(txn.Do, logstore.CreateShard(shardKey(t.ID, i)))
	}
	for _, view := range c.views {
		if g, ok := view.(grower); ok {
			part, err := g.Growing(t, partitions)
			if err != nil {
				return err
			}
			txn.If, txn.Do = append(txn.If, part.If...), append(txn.Do, part.Do...)
		}
	}
	return nil
}
