package amqpconn

import (
	"sync"

	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// FreedIDs decides when a connection's publish must wait for its acks and final rejects, which free
// deduplication ids. A worker that publishes a job again would lose it as a duplicate if the
// publish overtook the settlement. Any goroutine may use it, even while holding a lock.
type FreedIDs struct {
	mu     sync.Mutex
	queues queueSet
}

// Note records an ack or a final reject. A delivery from a stream has no lease, and does not count.
func (f *FreedIDs) Note(l queue.Lease) {
	if l == (queue.Lease{}) {
		return
	}
	if t := l.Queue().Topic(); t.DedupWindow > 0 {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.queues.add(t.ID)
	}
}

// NotePublish reports whether a publish must wait for all of the connection's earlier settlements,
// which are then forgotten.
func (f *FreedIDs) NotePublish(to *exchange.Route) (waits bool) {
	for _, t := range to.Queues {
		if t.DedupWindow > 0 && f.forgetIfNoted(t.ID) {
			return true
		}
	}
	return false
}

func (f *FreedIDs) forgetIfNoted(id topic.ID) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.queues.mayHave(id) {
		return false
	}
	f.queues = f.queues[:0]
	return true
}
