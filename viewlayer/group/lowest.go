package group

import (
	"errors"
	"sync"

	"github.com/polylog-broker/polylog/logstore"
)

// Lowest returns the lowest offset that any group has committed in the partition, whichever node
// coordinates the group, or ceiling if that is lower. Negative offsets mean "none" and are ignored.
func (c *Coordinator) Lowest(p TopicPartition, ceiling int64) (int64, error) {
	x := &c.committed
	x.mu.Lock()
	defer x.mu.Unlock()
	if err := x.update(c.opts.Store); err != nil {
		return 0, err
	}
	lowest := ceiling
	for _, offset := range x.offsets[p] {
		lowest = min(lowest, offset)
	}
	return lowest, nil
}

// offsetIndex holds the committed offsets by partition. The store sorts them by group, so without
// the index each query for a partition would scan the offsets of all groups.
//
// The index is built by the first query and updated by each later one, so it is never stale and
// needs no goroutine.
type offsetIndex struct {
	mu      sync.Mutex
	changes *logstore.Watcher // nil: the index is not built
	offsets map[TopicPartition]map[groupName]int64
}

// update applies all changes that the store has made since the last call.
func (x *offsetIndex) update(store *logstore.Store) error {
	for {
		if x.changes == nil {
			x.changes, x.offsets = store.Watch(bookmarkPrefix).Lazy(), map[TopicPartition]map[groupName]int64{}
		}
		change, ok, err := x.changes.Poll()
		switch {
		case ok:
			x.apply(change)
		case errors.Is(err, logstore.ErrWatchLagged):
			x.changes = nil
		default:
			return err
		}
	}
}

// apply skips an offset that cannot be decoded. Its own group gets that error from Fetch, and the
// other readers of the partition must not fail for it.
func (x *offsetIndex) apply(change logstore.Event) {
	name, rest, err := parseName(bookmarkPrefix, change.Key)
	p, ok := parsePartition(rest)
	if err != nil || !ok {
		return
	}
	if !change.Removed {
		if b, err := decodeBookmark(change.Key, p, change.Value); err == nil && b.Offset >= 0 {
			if x.offsets[p] == nil {
				x.offsets[p] = map[groupName]int64{}
			}
			x.offsets[p][name] = b.Offset
			return
		}
	}
	delete(x.offsets[p], name)
	if len(x.offsets[p]) == 0 {
		delete(x.offsets, p)
	}
}

func (x *offsetIndex) close() {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.changes != nil {
		x.changes.Stop()
	}
}
