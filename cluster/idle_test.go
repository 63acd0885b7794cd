package cluster

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestANodeIsIdleOnlyWhileNothingHappens(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		progress  progress
		published uint64
		isCalm    bool
	}{
		"it has sent":     {progress{sent: 1}, 0, true},
		"it has received": {progress{received: 1}, 0, true},
		"it has answered": {progress{}, smallBytes, true},
		"it is not calm":  {progress{}, 0, false},
	} {
		var i idleness
		now := time.Unix(1e9, 0)
		run := func(d time.Duration, p progress, published uint64, isCalm bool) (idle, probes int) {
			for range d / beatEvery {
				now = now.Add(beatEvery)
				isIdle, doesProbe := i.tick(p, published, isCalm, now)
				if isIdle {
					idle++
				}
				if doesProbe {
					probes++
				}
			}
			return idle, probes
		}
		if idle, probes := run(idleAfter, progress{}, 0, true); idle != 0 || probes != int(idleAfter/beatEvery) {
			t.Fatalf("a node that has just started is idle for %d beats, and sends %d probes", idle, probes)
		}
		if _, probes := run(5*idleEvery, progress{}, 0, true); probes != 5 {
			t.Fatalf("an idle node sends %d probes, want 5", probes)
		}
		if idle, probes := run(beatEvery, c.progress, c.published, c.isCalm); idle != 0 || probes != 1 {
			t.Errorf("%s, and is idle for %d beats with %d probes", name, idle, probes)
		}
	}
}

func TestSkippedProbesDoNotLookLikeAFullLink(t *testing.T) {
	t.Parallel()
	w := newWires([2]int{fastRate, fastRate}, 0)
	for range 2 * pathLost / beatEvery {
		w.now = w.now.Add(beatEvery)
		w.o.skipProbe()
	}
	_, isCalm := w.o.calm(w.now)
	if patience := w.o.link.patience(w.now); !isCalm || patience > beatEvery || !w.o.link.counts(probePath{Node: "n2"}, w.now) {
		t.Errorf("the links are calm: %v, they add %v to timeouts, or a path no longer counts", isCalm, patience)
	}
	if _, isCalm := w.o.calm(w.now.Add(beatEvery + linkBusy)); isCalm {
		t.Error("the links are calm although an ack is overdue")
	}
}

func TestIdleNodesMeasureTheirLinksRarely(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := newTrio(t)
	c.start()
	n := c.nodes[0].n
	var beats, probes, clocks atomic.Int64
	for subject, count := range map[string]*atomic.Int64{"beat": &beats, subjectProbe: &probes, "clock": &clocks} {
		_, err := n.p.b.nc.Subscribe(n.o.subject(subject), func(*nats.Msg) { count.Add(1) })
		must(t, err)
	}
	// The beats are the clock of this test. Each sample lasts for about idleEvery.
	const sample = int64(3 * idleEvery / beatEvery)
	awaitSample := func(what string, holds func() bool) {
		c.await(what, func() bool {
			if beats.Load() < sample {
				return false
			}
			defer func() { beats.Store(0); probes.Store(0); clocks.Store(0) }()
			return holds()
		})
	}
	awaitSample("probes and clock requests are rare", func() bool { return probes.Load() <= sample/4 && clocks.Load() <= sample/4 })
	awaitSample("writes have brought the probes back", func() bool {
		defer writeBytes(t, n, smallBytes)
		return probes.Load() > sample/2
	})
}

func TestIdleNodesAskForTheReplicasRarely(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	c := newTrio(t)
	c.bodies = true
	c.start()
	n := c.nodes[0].n
	var queries atomic.Int64
	_, err := n.p.b.nc.Subscribe("$JS.API.STREAM.INFO."+n.o.streamName(), func(*nats.Msg) { queries.Add(1) })
	must(t, err)
	const seconds = 20
	count := func(each func()) int64 {
		before := queries.Load()
		for range seconds {
			each()
			time.Sleep(reclaimEvery)
		}
		return queries.Load() - before
	}
	busy := count(func() { writeBytes(t, n, smallBytes) })
	count(func() {})
	idle := count(func() {})
	if busy-idle < 2*seconds { // trimming makes queries too
		t.Errorf("in %d s, the nodes made %d queries under load and %d while idle", seconds, busy, idle)
	}
}
