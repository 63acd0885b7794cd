package topic

import (
	"context"

	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
)

// Preview returns the topic as Alter would leave it, or the error of Validate. It stores nothing,
// so the result must not be used for writing.
func (c *Catalog) Preview(t *Topic, changes []Change) (*Topic, error) {
	if len(changes) == 0 {
		return t, nil
	}
	config, err := c.Validate(t, changes)
	if err != nil {
		return nil, err
	}
	return c.keepingReaders(t, t.withConfig(config)), nil
}

// PreviewRetention returns the first offset of a partition that retention would keep if it ran now.
// It stores nothing. In a queue, retention applies only below the cursor.
func (c *Catalog) PreviewRetention(ctx context.Context, t *Topic, part int, cursor int64, d Defaults) (int64, error) {
	s := sweep{catalog: c, topic: t, shard: t.Shards[part], defaults: d}
	if _, err := s.load(); err != nil || !t.Deletes() {
		return 0, err
	}
	if t.IsQueue() {
		first, err := c.store.FirstKept(ctx, s.shard, s.limitsBelow(cursor))
		return min(first, cursor), err
	}
	first, err := c.store.FirstKept(ctx, s.shard, s.limits())
	return min(first, partition.Held(c.store, s.shard)), err
}
