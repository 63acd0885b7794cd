package topic

import (
	"context"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/keywatch"
)

// FollowDeletions calls deleted for each topic that any node deletes from now on. It runs until ctx
// ends or the store is closed, and returns the cause. It calls missed once it has started, and
// whenever it was too slow to see every deletion. missed should check which topics still exist.
func (c *Catalog) FollowDeletions(ctx context.Context, deleted func(ID), missed func()) error {
	return keywatch.Follow(ctx, c.store, idPrefix, missed, func(e logstore.Event) {
		var id ID
		if e.Removed && len(e.Key) == len(idPrefix)+len(id) {
			copy(id[:], e.Key[len(idPrefix):])
			deleted(id)
		}
	})
}
