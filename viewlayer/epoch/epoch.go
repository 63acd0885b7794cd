// Package epoch maintains the leader epochs that Kafka clients use to detect log truncation
// (KIP-320).
//
// A single node that confirms before fsync can lose the tail of its log in a power failure, and
// then reuses those offsets. After every unclean shutdown, such a node therefore starts a new epoch
// and records where the previous epoch ended in each partition. A restore also starts a new epoch.
// Batches are stored without an epoch, which is added when they are fetched.
//
// Keys:
//
//	epoch/current        the epoch of new records; absent while it is 0
//	epoch/restored       the first epoch after the last restore
//	epoch/backup         the epoch of the data that was last restored
//	epoch/unsynced       present while the running process confirms before fsync
//	epoch/s/<shard u64>  the partition's History
package epoch

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/stored"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const (
	currentKey    = "epoch/current"
	restoredKey   = "epoch/restored"
	backupKey     = "epoch/backup"
	unsyncedKey   = "epoch/unsynced"
	historyPrefix = "epoch/s/"
	valueVersion  = 1
	// keysAtOnce keeps a transaction small enough for the reserve of a full disk.
	keysAtOnce = 256
)

// Epochs holds a log's leader epochs. They do not change while the process runs. A nil Epochs has
// only epoch 0.
type Epochs struct {
	store    *logstore.Store
	current  int32
	restored int32 // 0 if the log was never restored
	marked   bool  // this process has put unsyncedKey
}

// Open must be called before anything is appended. The flag unsynced says that the store confirms
// before it syncs. A cluster loses nothing that it has confirmed, so its nodes only read the
// epochs.
//
// If the disk has no space to begin a new epoch, Open returns the old epochs together with the
// error. They can be used, and the next start tries again.
func Open(ctx context.Context, store *logstore.Store, topics *topic.Catalog, unsynced bool) (*Epochs, error) {
	e, err := load(store)
	if err != nil {
		return nil, err
	}
	_, crashed := store.Get(unsyncedKey)
	if store.IsFollowing() || !crashed && !unsynced {
		return e, nil
	}
	ops := []logstore.Op{logstore.Remove(unsyncedKey)}
	if unsynced {
		ops[0] = logstore.Put(unsyncedKey, nil)
	}
	next := e.current
	if crashed {
		if err := e.endCurrent(ctx, topics); err != nil {
			return e, fmt.Errorf("ending leader epoch %d: %w", e.current, err)
		}
		next++
		ops = append(ops, logstore.Put(currentKey, binary.AppendUvarint([]byte{valueVersion}, uint64(next))))
	}
	if _, err := store.Commit(ctx, logstore.Txn{Do: ops}); err != nil {
		return e, fmt.Errorf("beginning leader epoch %d: %w", next, err)
	}
	e.current, e.marked = next, unsynced
	return e, store.Sync(ctx) // no client may learn of an epoch that can be lost
}

func load(store *logstore.Store) (e *Epochs, err error) {
	e = &Epochs{store: store}
	if e.current, err = read(store, currentKey); err == nil {
		e.restored, err = read(store, restoredKey)
	}
	return e, err
}

// read returns the epoch in a key, or 0 if the key is absent.
func read(store *logstore.Store, key string) (int32, error) {
	value, found := store.Get(key)
	if !found {
		return 0, nil
	}
	r := stored.Read(key, value, valueVersion)
	return int32(r.Uvarint()), r.End()
}

// endCurrent records the end of each partition, and forgets deleted partitions. The next start
// repeats it after a crash.
func (e *Epochs) endCurrent(ctx context.Context, topics *topic.Catalog) error {
	var ops []logstore.Op
	gone := map[string]bool{}
	e.store.Scan(historyPrefix, func(key string, _ []byte) bool {
		gone[key] = true
		return true
	})
	all, err := topics.All()
	if err != nil {
		return err
	}
	for _, t := range all {
		for _, sh := range t.Shards {
			next, err := e.store.Next(sh)
			if err != nil {
				return err
			}
			delete(gone, historyKey(sh))
			if h := e.Of(sh); next > h.begin() {
				ops = append(ops, logstore.Put(historyKey(sh), h.endedAt(next).encode()))
			}
		}
	}
	for key := range gone {
		ops = append(ops, logstore.Remove(key))
	}
	for some := range slices.Chunk(ops, keysAtOnce) {
		if _, err := e.store.Commit(ctx, logstore.Txn{Do: some, Wait: logstore.Relaxed}); err != nil {
			return err
		}
	}
	return nil
}

// Close records a clean stop, so that the next start keeps the epoch. Nothing may be confirmed
// after it. It needs no sync: a log that has kept this entry has kept all before it.
func (e *Epochs) Close(ctx context.Context) (err error) {
	if e != nil && e.marked {
		_, err = e.store.Commit(ctx, logstore.Txn{Do: []logstore.Op{logstore.Remove(unsyncedKey)}})
	}
	return err
}

// Current returns the epoch of new records.
func (e *Epochs) Current() int32 {
	if e == nil {
		return 0
	}
	return e.current
}

func historyKey(sh logstore.Shard) string {
	return string(binary.BigEndian.AppendUint64([]byte(historyPrefix), uint64(sh)))
}

// Of returns the history of a partition.
func (e *Epochs) Of(sh logstore.Shard) History {
	h := History{current: e.Current()}
	if h.current > 0 {
		key := historyKey(sh)
		if value, found := e.store.Get(key); found {
			h.ends = decodeEnds(key, value)
		}
	}
	return h
}
