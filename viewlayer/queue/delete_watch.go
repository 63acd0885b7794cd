package queue

import (
	"maps"
	"slices"
	"sync"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// deletionWatchers has the callbacks for a queue's deletion. The zero value is empty.
type deletionWatchers struct {
	mu      sync.Mutex
	waiting map[topic.ID]map[*func()]struct{}
}

// AfterDeleted calls f at most once, when the queue was deleted on any node, so that publishers can
// be notified. f must not block, and may still run after stop has returned.
func (q *Queue) AfterDeleted(f func()) (stop func()) {
	w, id := &q.v.deletions, q.t.ID
	w.mu.Lock()
	if w.waiting == nil {
		w.waiting = map[topic.ID]map[*func()]struct{}{}
	}
	if w.waiting[id] == nil {
		w.waiting[id] = map[*func()]struct{}{}
	}
	w.waiting[id][&f] = struct{}{}
	w.mu.Unlock()
	if _, err := q.v.findID(id); errtype.Is[*topic.UnknownIDError](err) {
		w.tell(id)
	}
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.waiting[id], &f)
		if len(w.waiting[id]) == 0 {
			delete(w.waiting, id)
		}
	}
}

func (w *deletionWatchers) tell(deleted topic.ID) {
	w.mu.Lock()
	all := w.waiting[deleted]
	delete(w.waiting, deleted)
	w.mu.Unlock()
	for f := range all {
		(*f)()
	}
}

func (w *deletionWatchers) queues() []topic.ID {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Collect(maps.Keys(w.waiting))
}
