package topic

import (
	"errors"
	"slices"
	"sync"

	"github.com/polylog-broker/polylog/logstore"
)

// journalKept is the minimum number of changes that a Journal remembers.
const journalKept = 4096

// Journal reports which topics any node has created, changed or deleted since a reader last asked.
// It starts recording at the first query, needs no goroutine, and never lags behind the catalog.
type Journal struct {
	store *logstore.Store

	mu      sync.Mutex
	watcher *logstore.Watcher
	recent  []place
	first   uint64 // the position of recent[0]
	closed  bool
}

// NewJournal returns a journal of the catalog's topics.
func (c *Catalog) NewJournal() *Journal { return &Journal{store: c.store} }

// Since returns the names of the namespace's topics that have changed since a position, and the
// position for the next call. If complete is false, the journal does not reach back so far, and the
// caller has to list the topics. It never reaches back to position 0.
func (j *Journal) Since(position uint64, namespace string) (names []string, next uint64, complete bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.closed || j.update() != nil {
		return nil, 0, false
	}
	next = j.first + uint64(len(j.recent))
	if position < j.first {
		return nil, next, false
	}
	for _, p := range j.recent[position-j.first:] {
		if p.namespace == namespace {
			names = append(names, p.name)
		}
	}
	return names, next, true
}

// update reads the changes that the store has made since the last call.
func (j *Journal) update() error {
	for {
		if j.watcher == nil {
			j.watcher = j.store.Watch(topicPrefix)
			j.first, j.recent = j.first+uint64(len(j.recent))+1, nil // skip past every earlier position
		}
		e, ok, err := j.watcher.Poll()
		if errors.Is(err, logstore.ErrWatchLagged) {
			j.watcher = nil
			continue
		}
		if !ok {
			return err
		}
		if p, ok := splitKey(e.Key); ok && e.Seq > 0 {
			j.recent = append(j.recent, p)
		}
		if len(j.recent) == 2*journalKept {
			j.first, j.recent = j.first+journalKept, slices.Delete(j.recent, 0, journalKept)
		}
	}
}

// Close stops following the catalog.
func (j *Journal) Close() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.closed = true
	if j.watcher != nil {
		j.watcher.Stop()
	}
}
