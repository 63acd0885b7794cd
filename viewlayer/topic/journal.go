package topic

import (
	"sync"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/prefix"
)

// A journal remembers as many changes as there are topics, but at least journalMin. A reader that
// is further behind finds it cheaper to list the topics.
const journalMin = 128

// Journal reports which topics any node has created, changed or deleted since a reader last asked.
// It starts recording at the first query, needs no goroutine, and never lags behind the catalog.
type Journal struct {
	store *logstore.Store

	mu     sync.Mutex
	feed   *prefix.Feed
	recent []place
	first  uint64 // the position of recent[0]
}

// Journal returns the journal of the catalog's topics, which all readers share.
func (c *Catalog) Journal() *Journal { return c.journal }

// Since returns the names of the namespace's topics that have changed since a position, and the
// position for the next call. If complete is false, the journal does not reach back so far, and the
// caller has to list the topics. It never reaches back to position 0.
func (j *Journal) Since(position uint64, namespace string) (names []string, next uint64, complete bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.feed.Poll(j.restart, j.add)
	next, complete = j.first+uint64(len(j.recent)), position >= j.first
	if complete {
		for _, p := range j.recent[position-j.first:] {
			if p.namespace == namespace {
				names = append(names, p.name)
			}
		}
	}
	return names, next, complete
}

// restart skips past every earlier position, because changes may have been missed.
func (j *Journal) restart() { j.first, j.recent = j.first+uint64(len(j.recent))+1, nil }

func (j *Journal) add(e logstore.Event) {
	p, ok := splitKey(e.Key)
	if !ok || e.Seq == 0 {
		return
	}
	j.recent = append(j.recent, p)
	if len(j.recent) > journalMin {
		surplus := max(len(j.recent)-max(journalMin, j.store.Count(topicPrefix)), 0)
		clear(j.recent[:surplus])
		j.first, j.recent = j.first+uint64(surplus), j.recent[surplus:]
	}
}
