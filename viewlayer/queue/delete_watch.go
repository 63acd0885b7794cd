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
	waiting map[topic.ID]map[*func()]uint64 // the values are the generations
}

// AfterDeleted calls f at most once, when the queue was deleted on any node, so that publishers can
// be notified. f must not block, and may still run after stop has returned.
func (q *Queue) AfterDeleted(f func()) (stop func()) {
	w, id := &q.v.deletions, q.t.ID
	w.mu.Lock()
	if w.waiting == nil {
		w.waiting = map[topic.ID]map[*func()]uint64{}
	}
	if w.waiting[id] == nil {
		w.waiting[id] = map[*func()]uint64{}
	}
	w.waiting[id][&f] = q.t.Generation()
	w.mu.Unlock()
	if _, err := q.v.findID(id); errtype.Is[*topic.UnknownIDError](err) || (generations{q.v}).hasEnded(q) {
		w.tell(id, q.t.Generation())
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

func (w *deletionWatchers) tell(deleted topic.ID, lastGeneration uint64) {
	var due []*func()
	w.mu.Lock()
	for f, generation := range w.waiting[deleted] {
		if generation <= lastGeneration {
			due = append(due, f)
			delete(w.waiting[deleted], f)
		}
	}
	if len(w.waiting[deleted]) == 0 {
		delete(w.waiting, deleted)
	}
	w.mu.Unlock()
	for _, f := range due {
		(*f)()
	}
}

func (w *deletionWatchers) queues() []topic.ID {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Collect(maps.Keys(w.waiting))
}
