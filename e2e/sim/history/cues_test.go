package history

import (
	"math/rand/v2"
	"path/filepath"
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
	cuePack    = "packing"    // the node has stored a pack, and has not committed its stubs
)

// cueNames are the cues that can come in any history.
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
	w.beginRush(f)
	time.Sleep(hold)
	f.rushes.Add(-1)
}

func (w *world) beginRush(f *flow) {
	f.rushes.Add(1)
	for range w.clients {
		select {
		case f.hurry <- struct{}{}:
		default:
		}
	}
}

// surge cuts the power of all nodes at one instant, while all clients hurry. Only then is a
// message lost whose confirm did not wait for every sync.
func surge(w *world, hold time.Duration) {
	w.isHeavy.Store(rand.IntN(4) > 0)
	for _, f := range w.flows {
		w.beginRush(f)
	}
	lasts := time.Duration(w.nodes) * (30*time.Millisecond + rand.N(100*time.Millisecond))
	if !awaitCheckpoint(w.cluster.Nodes[rand.IntN(w.nodes)], lasts) {
		select {
		case b := <-w.cues[cueConfirm]:
			w.note("cues", "%s is %s", b.Name, cueConfirm)
		case <-time.After(lasts):
		}
	}
	w.isHeavy.Store(false)
	for _, f := range w.flows {
		f.rushes.Add(-1)
	}
	restartAll((*harness.Broker).CutPower)(w, hold)
}

// awaitCheckpoint reports whether a node has written a checkpoint within a time. It returns as soon
// as the file has its name, when a start would rely on it.
func awaitCheckpoint(b *harness.Broker, limit time.Duration) bool {
	isWriting := func() bool {
		time.Sleep(100 * time.Microsecond)
		found, _ := filepath.Glob(filepath.Join(b.Dir, "*.ckpt.tmp")) // the pattern is sound
		return len(found) > 0
	}
	for over := time.After(limit); !isWriting(); {
		select {
		case <-b.Host().NextFile():
		case <-over:
			return false
		}
	}
	for end := time.Now().Add(limit); time.Now().Before(end); {
		if !isWriting() {
			return true
		}
	}
	return false
}
