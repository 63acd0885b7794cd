package tier

import (
	"context"
	"fmt"

	"github.com/polylog-broker/polylog/logstore"
)

// unadoptedKey exists until an adoption in the log of a standby, of a restored snapshot, or of any
// restored broker with remote links. It is in the log, so that it also applies on the nodes that
// copy the log.
const unadoptedKey = "tier/unadopted"

var errUnadopted = fmt.Errorf("%w: it was restored, or started from a standby or a snapshot", ErrNotOwner)

// RequireAdoption keeps a log from owning any bucket until Owner.Adopt has succeeded.
func RequireAdoption(ctx context.Context, store *logstore.Store) error {
	_, err := store.Commit(ctx, logstore.Txn{Do: []logstore.Op{logstore.Put(unadoptedKey, []byte{1})}, FreesSpace: true})
	if err != nil {
		return err
	}
	return store.Sync(ctx)
}

// AdoptWithoutBucket undoes RequireAdoption for a broker that has no bucket.
func AdoptWithoutBucket(ctx context.Context, store *logstore.Store) error {
	_, err := store.Commit(ctx, logstore.Txn{Do: []logstore.Op{logstore.Remove(unadoptedKey)}, FreesSpace: true})
	if err != nil {
		return err
	}
	return store.Sync(ctx)
}

// AwaitsAdoption reports whether RequireAdoption is in effect. Such a broker may be a rehearsal
// while the primary still runs.
func AwaitsAdoption(store *logstore.Store) bool {
	_, awaits := store.Get(unadoptedKey)
	return awaits
}
