package cluster

import (
	"slices"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
	"github.com/polylog-broker/polylog/e2e/sim"
)

const (
	thinRate = 600_000 // bytes a second: 10 Mbit/s for two followers
	fastRate = 1 << 30
)

// wires feeds a sender and carries what it sends to two followers, on a clock of its own.
type wires struct {
	o     *sender
	now   time.Time
	rates [2]int        // of the links; 0: the follower is dead
	disks time.Duration // what a sync takes
	sizes [2]int        // of the chunks that always wait in the quick and the bulk lane; 0: none

	free   [2]time.Time // when a link has sent all that it was given
	heard  [2]time.Time
	events []wireEvent

	longest time.Duration // that a beat has waited
	sent    [2]int        // bytes, by lane
}

type wireEvent struct {
	at time.Time
	do func()
}

var followers = [2]string{"n2", "n3"}

func newWires(rates [2]int, disks time.Duration) *wires {
	o := &sender{name: "n1", epoch: 1, next: 2, resendAfter: resendAfter}
	o.link.paths, o.link.probeDue = map[probePath]*pathState{}, make(chan struct{}, 1)
	w := &wires{o: o, now: time.Unix(1e9, 0), rates: rates, disks: disks}
	w.run(time.Second)
	return w
}

// queue puts bytes on a link, and returns when they arrive.
func (w *wires) queue(i, bytes int) time.Time {
	if w.free[i].Before(w.now) {
		w.free[i] = w.now
	}
	w.free[i] = w.free[i].Add(time.Duration(bytes) * time.Second / time.Duration(w.rates[i]))
	return w.free[i]
}

func (w *wires) sendProbe() {
	position, sent := w.o.probe(), w.now
	for i, name := range followers {
		if w.rates[i] > 0 {
			arrives := w.queue(i, 0)
			w.longest, w.heard[i] = max(w.longest, arrives.Sub(sent)), sent
			w.events = append(w.events, wireEvent{arrives, func() { w.o.noteProbeAck(probePath{Node: name}, position, sent, w.now) }})
		}
	}
}

// sendChunk has a chunk ordered when the faster follower has synced it.
func (w *wires) sendChunk(b []byte) {
	var arrivals []time.Time
	for i := range followers {
		if w.rates[i] > 0 {
			arrivals = append(arrivals, w.queue(i, len(b)))
		}
	}
	number := w.o.inFlight[slices.IndexFunc(w.o.inFlight, func(f inflightChunk) bool { return &f.bytes[0] == &b[0] })].number
	synced := slices.MinFunc(arrivals, time.Time.Compare).Add(w.disks)
	w.events = append(w.events, wireEvent{synced, func() { w.o.seen(1, number, w.now) }})
}

func (w *wires) run(d time.Duration) {
	const step = 10 * time.Millisecond
	o := w.o
	w.sent = [2]int{}
	for range d / step {
		if w.now = w.now.Add(step); w.now.UnixNano()%int64(beatEvery) == 0 {
			var members []string
			for i, name := range followers {
				if w.now.Sub(w.heard[i]) < missAfter {
					members = append(members, name)
				}
			}
			o.tickLinks(members, w.now)
			w.sendProbe()
		}
		lanes := [2]*sendQueue{&o.quick, &o.bulk}
		for i, l := range lanes {
			for w.sizes[i] > 0 && len(l.chunks) < windowChunks {
				l.add(o.beginChunk(roster.KindData, w.sizes[i])[:w.sizes[i]])
			}
			w.sent[i] += l.bytes
		}
		for _, b := range o.due(w.now) {
			w.sendChunk(b)
		}
		for i, l := range lanes {
			w.sent[i] -= l.bytes
		}
		if len(o.link.probeDue) > 0 {
			<-o.link.probeDue
			w.sendProbe()
		}
		w.events = slices.DeleteFunc(w.events, func(e wireEvent) bool {
			if e.at.After(w.now) {
				return false
			}
			e.do()
			return true
		})
	}
}

func TestAThinLinkIsFilledAndStillCarriesBeats(t *testing.T) {
	t.Parallel()
	for _, rates := range [][2]int{{thinRate, thinRate}, {fastRate, thinRate}} {
		for _, size := range []int{smallBytes, chunkBytes, 500_000, chunkMax} {
			w := newWires(rates, 10*time.Millisecond)
			w.sizes[1] = size
			w.run(30 * time.Second)
			if w.longest >= quietAfter || w.sent[1] < 30*thinRate*3/4 || w.o.resent.Load() > 0 {
				t.Errorf("links %v, chunks of %d: a beat waits for %v, %d bytes are sent, and %d chunks twice",
					rates, size, w.longest, w.sent[1], w.o.resent.Load())
			}
		}
	}
}

func TestALargeProposalDoesNotBlockAThinLink(t *testing.T) {
	t.Parallel()
	const rate, size = thinRate / 5, 1_000_000
	w := newWires([2]int{rate, rate}, 10*time.Millisecond)
	w.o.chunkMax = chunkMax
	for range 3 {
		must(t, w.o.propose(t.Context(), make([]byte, size)))
	}
	w.run(30 * time.Second)
	if left := w.o.waitingBytes(); w.longest > pathLost*2/3 || left > 0 || w.o.resent.Load() > 0 {
		t.Errorf("a ping waits for %v, %d bytes are left, and %d chunks are sent twice", w.longest, left, w.o.resent.Load())
	}
	w.rates, w.sizes[1] = [2]int{fastRate, fastRate}, chunkBytes
	w.run(time.Second)
	w.o.bulk = sendQueue{}
	must(t, w.o.propose(t.Context(), make([]byte, size)))
	if n := len(w.o.bulk.chunks); n != 1 {
		t.Errorf("on a fast link, a proposal travels in %d pieces", n)
	}
}

func TestBothLanesGetAThinLink(t *testing.T) {
	t.Parallel()
	w := newWires([2]int{thinRate, thinRate}, 10*time.Millisecond)
	w.sizes = [2]int{chunkBytes, 500_000}
	w.run(30 * time.Second)
	if min(w.sent[0], w.sent[1]) < 30*thinRate/5 {
		t.Errorf("the lanes have sent %v bytes", w.sent)
	}
}

func TestSlowDisksAndADeadFollowerDoNotNarrowTheWindow(t *testing.T) {
	t.Parallel()
	const disks = 500 * time.Millisecond
	w := newWires([2]int{fastRate, fastRate}, disks)
	w.sizes[1] = chunkMax
	for _, second := range []int{fastRate, 0} {
		w.rates[1] = second
		w.run(6 * disks)
		if w.run(6 * disks); w.sent[1] < 5*windowBytes {
			t.Errorf("with a second link of %d, %d bytes are sent in six syncs", second, w.sent[1])
		}
	}
}

func TestTheWindowFollowsALinkThatChanges(t *testing.T) {
	t.Parallel()
	for _, pause := range []time.Duration{0, 10 * linkIdle} {
		w := newWires([2]int{fastRate, fastRate}, 200*time.Millisecond)
		w.sizes[1] = chunkBytes
		w.run(2 * time.Second)
		if pause > 0 {
			w.sizes[1], w.o.bulk, w.o.link.waiting = 0, sendQueue{}, nil
			w.run(pause)
		}
		w.rates, w.sizes[1] = [2]int{thinRate, thinRate}, chunkBytes
		if pause == 0 {
			w.run(20 * time.Second) // what was in flight must drain
			w.longest = 0
		}
		if w.run(10 * time.Second); w.longest >= quietAfter {
			t.Errorf("after a pause of %v, a beat waits for %v", pause, w.longest)
		}
	}
}

func TestABodyIsNotSentAgainWhileItsLinkIsFull(t *testing.T) {
	t.Parallel()
	for _, isFull := range []bool{false, true} {
		w := newWires([2]int{fastRate, fastRate}, 0)
		o := w.o
		o.bodies.copies, o.bodies.send = []string{"a", "b", "c"}, func(roster.Body) {}
		o.bulk.add(o.beginChunk(roster.KindData, chunkMax)[:chunkMax])
		if isFull {
			w.free[0] = w.now.Add(2 * keepWait)
		}
		w.run(2 * keepWait)
		if sent, inlined := o.bodyCounts(); sent != 1 || (inlined == 0) != isFull {
			t.Errorf("%d of %d bodies go through the stream (the link is full: %v)", inlined, sent, isFull)
		}
	}
}

func TestProbesTakeBothPathsToEachMember(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := newTrio(t)
	c.start()
	writer := c.nodes[0].n
	writeBytes(t, writer, 2*chunkMax)
	c.await("all paths have carried the bytes", func() bool {
		out := writer.replicated.out
		out.mu.Lock()
		defer out.mu.Unlock()
		for _, p := range []probePath{{"n2", false}, {"n2", true}, {"n3", false}, {"n3", true}} {
			if s := out.link.paths[p]; s == nil || s.carried < 2*chunkMax {
				return false
			}
		}
		return true
	})
}
