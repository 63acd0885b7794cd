package topic

import "context"

// Spread waits until the other cluster nodes validate messages according to transaction seq, which
// has changed schemas or the schema rules of some topics. It reports whether all live nodes have
// confirmed that (docs/internals/schemas.md#changes-in-a-cluster).
type Spread func(ctx context.Context, seq uint64, topics []ID) (isEverywhere bool)

// AttachSpread makes each change of a topic's SchemaRule wait for the other nodes.
func (c *Catalog) AttachSpread(s Spread) { c.spread.Store(&s) }

// Followed returns the last transaction that this node has applied. For each of the given topics,
// Latest is at least as new as that transaction.
func (c *Catalog) Followed(topics []ID) (seq uint64) {
	seq, _ = c.store.Following()
	for _, id := range topics {
		c.FindID(id) // a deleted topic accepts no messages
	}
	return seq
}

// spreadRules passes the topics whose schema rule has changed to c.spread. It is called after the
// transaction seq has replaced these versions of topics.
func (c *Catalog) spreadRules(ctx context.Context, seq uint64, replaced ...*Topic) {
	spread := c.spread.Load()
	if spread == nil {
		return
	}
	var changed []ID
	for _, t := range replaced {
		if old, now := t.schema, t.SchemaRule(); old != now && (old == nil || now == nil || *old != *now) {
			changed = append(changed, t.ID)
		}
	}
	if changed != nil {
		(*spread)(ctx, seq, changed)
	}
}
