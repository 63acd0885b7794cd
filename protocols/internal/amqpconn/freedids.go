package amqpconn

import (
	"slices"
	"sync"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// FreedIDs decides when a connection's publish must wait for its acks and final rejects, which free
// deduplication ids. A worker that publishes a job again would lose it as a duplicate if the
// publish overtook the settlement. A publish cannot wait while the disk is full or the majority is
// lost, so it then treats those ids as free. Any goroutine may use FreedIDs, even holding a lock.
type FreedIDs struct {
	mu          sync.Mutex
	queues      queueSet
	places      []queue.Place // of the messages whose settlements may not be ordered yet
	isOvertaken bool          // the last wait has failed
}

// placesMax bounds FreedIDs.places. A longer list means all messages, because a duplicate does less
// harm than a loss.
const placesMax = 1024

// Note records an ack or a final reject. A delivery from a stream has no lease, and does not count.
func (f *FreedIDs) Note(l queue.Lease) {
	if l == (queue.Lease{}) {
		return
	}
	if t := l.Queue().Topic(); t.DedupWindow > 0 {
		f.note(t.ID, l.Place())
	}
}

func (f *FreedIDs) note(id topic.ID, place queue.Place) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.queues.add(id)
	if len(f.places) <= placesMax {
		f.places = append(f.places, place)
	}
}

// isFreed is the dedup.Settles of the connection's publishes.
func (f *FreedIDs) isFreed(shard logstore.Shard, offset int64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.isOvertaken && (len(f.places) > placesMax || slices.Contains(f.places, queue.Place{Shard: shard, Offset: offset}))
}

// Await calls flush if a publish must wait for the connection's earlier settlements. flush reports
// whether they are ordered. If they are not, the next publish waits for them again.
func (f *FreedIDs) Await(to *exchange.Route, flush func() bool) {
	noted := f.takeIfNoted(to)
	if noted == nil {
		return
	}
	isOrdered := flush()
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.isOvertaken = !isOrdered; f.isOvertaken {
		for _, id := range noted {
			f.queues.add(id)
		}
	} else if len(f.queues) == 0 {
		f.places = f.places[:0]
	}
}

// takeIfNoted removes and returns all noted queues, if the route leads to one of them, or to any
// deduplicating queue after a failed wait. They are removed before the wait, because other
// goroutines can note later settlements during it.
func (f *FreedIDs) takeIfNoted(to *exchange.Route) (noted queueSet) {
	for i := 0; i < len(to.Queues) && noted == nil; i++ {
		if t := to.Queues[i]; t.DedupWindow > 0 {
			f.mu.Lock()
			if f.isOvertaken || f.queues.mayHave(t.ID) {
				noted, f.queues = f.queues, nil
			}
			f.mu.Unlock()
		}
	}
	return noted
}
