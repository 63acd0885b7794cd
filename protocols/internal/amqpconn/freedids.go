package amqpconn

import (
	"sync"

	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/queue"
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

// Await calls flush if a publish must wait for the connection's earlier settlements. flush reports
// whether they are ordered. If they are not, the next publish waits for them again.
func (f *FreedIDs) Await(to *exchange.Route, flush func() bool) {
	noted := f.takeIfNoted(to)
	if noted == nil || flush() {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, id := range noted {
		f.queues.add(id)
	}
}

// takeIfNoted removes and returns all noted queues, if the route leads to one of them. They are
// removed before the wait, because other goroutines can note later settlements during it.
func (f *FreedIDs) takeIfNoted(to *exchange.Route) (noted queueSet) {
	for i := 0; i < len(to.Queues) && noted == nil; i++ {
		if t := to.Queues[i]; t.DedupWindow > 0 {
			f.mu.Lock()
			if f.queues.mayHave(t.ID) {
				noted, f.queues = f.queues, nil
			}
			f.mu.Unlock()
		}
	}
	return noted
}
