package topic

import (
	"context"
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/keywatch"
)

// FollowCreations calls found for each topic that exists, and then for each that any node creates
// or changes, until ctx ends or the store is closed. It may report a topic more than once.
// Meanwhile the catalog forgets the topics that other nodes delete.
func (c *Catalog) FollowCreations(ctx context.Context, found func(*Topic)) error {
	return keywatch.Follow(ctx, c.store, topicPrefix, c.forgetDeleted, func(e logstore.Event) {
		if p, ok := splitKey(e.Key); ok { // Find evicts a deleted topic from the cache
			if t, err := c.Find(p.namespace, p.name); err == nil {
				found(t)
			}
		}
	})
}

// forgetDeleted forgets the topics that were deleted while nothing watched.
func (c *Catalog) forgetDeleted() {
	c.mu.RLock()
	known := slices.Collect(maps.Keys(c.known))
	c.mu.RUnlock()
	for _, p := range known {
		c.forget(p)
	}
}
