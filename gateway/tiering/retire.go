package tiering

import (
	"context"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/keywatch"
)

// retiredKey exists from `polylog tier retire` until an adoption or a restore. Meanwhile no node
// of the cluster serves clients or runs links, so its snapshots have everything that it confirmed.
const retiredKey = "switchover/retired"

// Retire tells all nodes to stop serving. It first checks that the final snapshot is possible.
func (n *Node) Retire(ctx context.Context) error {
	store := n.Topics.Store()
	if _, err := n.Owner.Confirm(ctx); err != nil {
		return err
	}
	_, err := store.Commit(ctx, logstore.Txn{Do: []logstore.Op{logstore.Put(retiredKey, []byte{1})}, FreesSpace: true})
	return err
}

// IsSwitchedOver reports whether the cluster is retired, and another broker has adopted its bucket.
// It asks the bucket, because the adoption may be only seconds old.
func (n *Node) IsSwitchedOver(ctx context.Context) bool {
	if !IsRetired(n.Topics.Store()) {
		return false
	}
	_, _ = n.Owner.Confirm(ctx) // after an error, the last result still applies
	return n.Owner.IsReplaced()
}

// EndRetirement undoes Retire.
func EndRetirement(ctx context.Context, store *logstore.Store) (err error) {
	if IsRetired(store) {
		_, err = store.Commit(ctx, logstore.Txn{Do: []logstore.Op{logstore.Remove(retiredKey)}, FreesSpace: true})
	}
	return err
}

func IsRetired(store *logstore.Store) bool {
	_, is := store.Get(retiredKey)
	return is
}

// AwaitRetired waits until IsRetired has the wanted value. It returns false if ctx ends first.
func AwaitRetired(ctx context.Context, store *logstore.Store, want bool) (isReached bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	keywatch.Notify(ctx, store, retiredKey, func() {
		if IsRetired(store) == want {
			isReached = true
			cancel()
		}
	})
	return isReached
}
