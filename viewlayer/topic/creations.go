package topic

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
)

// FollowCreations calls found for each topic that exists, and then for each that any node creates
// or changes, until ctx ends or the store is closed. It may report a topic more than once.
// Meanwhile the catalog forgets the topics that other nodes delete.
func (c *Catalog) FollowCreations(ctx context.Context, found func(*Topic)) error {
	for {
		if err := c.followCreated(ctx, found); !errors.Is(err, logstore.ErrWatchLagged) {
			return err
		}
	}
}

func (c *Catalog) followCreated(ctx context.Context, found func(*Topic)) error {
	w := c.store.Watch(topicPrefix)
	defer w.Stop()
	c.forgetDeleted()
	for {
		e, err := w.Next(ctx)
		if err != nil {
			return err
		}
		if p, ok := splitKey(e.Key); ok { // Find forgets a topic that is gone
			if t, err := c.Find(p.namespace, p.name); err == nil {
				found(t)
			}
		}
	}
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
