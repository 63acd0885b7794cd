package topic

import (
	"context"

	"github.com/polylog-broker/polylog/logstore"
)

// This file counts the removal of records that no queue settles. They are counted without being
// read, so the markers and aborted records of Kafka transactions count too.

// Truncate deletes the records of a partition below an offset, as a client has asked, durably. It
// also waits until an earlier deletion is durable. The topic must not be a queue.
func (c *Catalog) Truncate(ctx context.Context, t *Topic, sh logstore.Shard, before int64) error {
	return c.trim(ctx, t, sh, before, logstore.Durable, EndPurged, Dropped)
}

// RemoveRange deletes records that an operator has declared lost, durably, and returns their
// number.
func (c *Catalog) RemoveRange(ctx context.Context, t *Topic, sh logstore.Shard, r logstore.Range) (int64, error) {
	n, err := c.store.LiveBetween(sh, r.From, r.To)
	if err != nil {
		return 0, err
	}
	if _, err := c.store.Commit(ctx, logstore.Txn{Do: []logstore.Op{logstore.Delete(sh, r)}, FreesSpace: true}); err != nil {
		return 0, err
	}
	t.End(EndRemoved, Dropped, n)
	return n, nil
}

// AttachOvertaken registers a function that examines the records below an offset before retention
// or Truncate removes them. The function that it returns runs after the removal. Call it before
// using the catalog.
func (c *Catalog) AttachOvertaken(count func(ctx context.Context, t *Topic, sh logstore.Shard, below int64) (report func())) {
	c.countOvertaken = count
}

func (c *Catalog) trim(ctx context.Context, t *Topic, sh logstore.Shard, before int64, wait logstore.Durability, why Reason, how EndOutcome) error {
	n, err := c.store.LiveBetween(sh, 0, before)
	if err != nil {
		return err
	}
	txn := logstore.Txn{Wait: wait}
	if n > 0 {
		txn.Do = []logstore.Op{logstore.TrimBefore(sh, before)}
	}
	report := func() {}
	if n > 0 && c.countOvertaken != nil {
		report = c.countOvertaken(ctx, t, sh, before)
	}
	if _, err = c.store.Commit(ctx, txn); err == nil {
		report()
		t.End(why, how, n)
	}
	return err
}

// settler is the Dependent that settles the messages of queues.
type settler interface {
	// CountUnended returns how many messages of a queue have not ended yet.
	CountUnended(ctx context.Context, t *Topic) int64
}

// countUnended returns how many messages would end with the topic. A queue may still have the
// records of messages that it has settled.
func (c *Catalog) countUnended(ctx context.Context, t *Topic) (n int64) {
	for _, v := range c.views {
		if s, ok := v.(settler); ok && t.isOrWasQueue() {
			return s.CountUnended(ctx, t)
		}
	}
	for _, sh := range t.Shards {
		live, _ := c.store.Live(sh) // a deleted topic counts as empty
		n += live
	}
	return n
}
