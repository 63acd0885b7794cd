package history

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// A node is idle nearly all the time, so a fault at a random time seldom meets work under way. A
// cue names a fault's node by what happens there next, and the fault waits for that.
const (
	cueWrite   = "writing"    // a client is about to send a message
	cueCommit  = "committing" // a client is about to commit a transaction
	cueConfirm = "confirming" // a client has just got a confirm
	cueRead    = "reading"    // a client has just got a message
	cueAnswer  = "answering"  // a worker is about to answer a delivery
	cueFile    = "filing"     // the node opens a file for writing
	cueLine    = "logging"    // the node prints a line, as in a start or an election
)

var cueNames = []string{cueWrite, cueCommit, cueConfirm, cueRead, cueAnswer, cueFile, cueLine}

// cueLimit is how long a fault waits for its cue. It then takes any node.
const cueLimit = 5 * time.Second

// cue takes no lock, because a node may be killed while it prints.
func (w *world) cue(name string, b *harness.Broker) {
	select {
	case w.cues[name] <- b:
	default:
	}
}

// awaitCue returns a node while it does the work that a cue has announced.
func (w *world) awaitCue(name string) *harness.Broker {
	if name == cueLine {
		return w.awaitPhase(w.cluster.Nodes...)
	}
	b := w.cluster.Nodes[rand.IntN(w.nodes)]
	var opened <-chan struct{}
	if name == cueFile {
		opened = b.Host().NextFile()
	}
	select {
	case b = <-w.cues[name]:
	case <-opened:
	case <-time.After(cueLimit):
		return b
	}
	w.note("cues", "%s is %s", b.Name, name)
	// Some windows close at once, and others open only after a commit or two.
	time.Sleep(rand.N(time.Duration(w.nodes) * 4 * time.Millisecond >> rand.IntN(7)))
	return b
}

// awaitPhase returns one of some nodes at a random phase of its start or recovery. A phase begins
// with the lines that a node prints at one instant.
func (w *world) awaitPhase(among ...*harness.Broker) *harness.Broker {
	phases := 3
	if w.isCluster() {
		phases = 6
	}
	last, limit := among[rand.IntN(len(among))], time.After(cueLimit)
	for left := 1 + rand.IntN(phases); left > 0; {
		select {
		case b := <-w.cues[cueLine]:
			if slices.Contains(among, b) {
				last, left = b, left-1
				time.Sleep(time.Microsecond)
			}
		case <-limit:
			return last
		}
	}
	w.note("cues", "%s is %s", last.Name, cueLine)
	return last
}

// rushPace is the longest pause of a client while its flow has a rush.
const rushPace = 10 * time.Millisecond

// rush makes the clients of a flow hurry for a moment, so that their requests meet each other. A
// whole history at that pace would cost as much as fifty others.
func rush(w *world, f *flow, hold time.Duration) {
	f.rushes.Add(1)
	defer f.rushes.Add(-1)
	for range w.clients {
		select {
		case f.hurry <- struct{}{}:
		default:
		}
	}
	time.Sleep(hold)
}

// surge cuts the power of all nodes at one instant, while all clients hurry. Only then is a
// message lost whose confirm did not wait for every sync.
func surge(w *world, hold time.Duration) {
	lasts := time.Duration(w.nodes) * (30*time.Millisecond + rand.N(100*time.Millisecond))
	w.isHeavy.Store(rand.IntN(3) > 0)
	for _, f := range w.flows {
		go rush(w, f, lasts+100*time.Millisecond)
	}
	time.Sleep(lasts)
	w.awaitCue(cueConfirm)
	w.isHeavy.Store(false)
	restartAll((*harness.Broker).CutPower)(w, hold)
}
