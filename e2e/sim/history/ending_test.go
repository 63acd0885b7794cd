package history

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// A later step can make up for a fault: a move back sends what a moved queue has kept, and a new
// message wakes a consumer that has missed old ones. An ending is a step that none follows.
const (
	endMoved   = "moved"   // the queue stays with a Kafka group until all has arrived
	endRewound = "rewound" // the drained queue is set back, and owes all its messages again
)

// endings say which flows can end in each way.
var endings = map[string]func(*flow) bool{
	// Writers keep several priorities waiting, and then a move is refused.
	endMoved: func(f *flow) bool { return f.isQueue && !f.has("priority") },
	// A requeue at the tail stores a message a second time.
	endRewound: func(f *flow) bool { return f.has("retain") && !f.has("tail") },
}

// endingFlows returns the flows that end in one way.
func (w *world) endingFlows(way string) (flows []*flow) {
	for _, s := range w.script.all("end") {
		switch f := w.flow(s.arg(0)); {
		case s.arg(1) != way:
		case f == nil || !endings[way](f) || slices.Contains(flows, f),
			// The writers to all flows give a quorum queue the priorities of another queue.
			way == endMoved && f.has("quorum") && w.flow(everyFlow).reaches("priority"),
			way == endRewound && time.Since(w.began) > 24*time.Hour: // retention may take messages
			w.ignore(s)
		default:
			flows = append(flows, f)
		}
	}
	return flows
}

func (w *world) moveToGroup(f *flow) {
	f.hasMoved.Store(true)
	w.begin(&f.moves)
	w.repeat("move " + f.name + " -to-group " + f.movedGroup())
	w.setClosure(f, closure{time.Now(), true})
}

// moveForGood hands queues to their groups. It returns a function that takes them back.
func (w *world) moveForGood() (back func()) {
	flows := w.endingFlows(endMoved)
	working, stop := context.WithCancel(w.reading)
	var groups sync.WaitGroup
	for _, f := range flows {
		// The workers of a calm queue hold and requeue little that a move could forget.
		go rush(w, f, 200*time.Millisecond)
		time.Sleep(rand.N(200 * time.Millisecond))
		w.moveToGroup(f)
		w.note("moves", "%s is moved", f.name)
		c := w.newMovedClient(f)
		groups.Go(func() { c.run(working) })
		time.Sleep(time.Second) // the writers leave something for the group
	}
	return func() {
		stop()
		w.awaitEnd("the groups", &groups)
		for _, f := range flows {
			w.moveBack(f)
			w.endCommands(f)
		}
	}
}

// rewind is called when the writers have stopped.
func (w *world) rewind() {
	flows := w.endingFlows(endRewound)
	if len(flows) == 0 {
		return
	}
	// A delayed message that was never confirmed is owed to nobody, and may come all the same.
	time.Sleep(longestDelay + lastBytes)
	w.insist("nothing is left before a rewind", w.checkDrained)
	w.withoutClients(func() {
		time.Sleep(lastBytes)
		for _, f := range flows {
			w.moveToGroup(f)
			w.repeat("group reset " + f.movedGroup() + " " + f.name + " -to earliest")
			w.moveBack(f)
			w.endCommands(f)
			w.note("rewinds", "%s is rewound", f.name)
			w.mu.Lock()
			clear(f.queue.receipts)
			f.breaks = nil
			w.mu.Unlock()
		}
	})
	for _, f := range flows {
		w.awaitAll(f.queue)
	}
}
