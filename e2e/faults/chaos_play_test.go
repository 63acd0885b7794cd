package faults

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
)

// diskBytes returns the size of the disks that a script needs, or 0 if it fills none. Such disks
// are in memory, so other scripts keep the timing of a real one.
func (s script) diskBytes() int64 {
	if !s.has("fill") {
		return 0
	}
	return (256 + int64(s[len(s)-1].at.Seconds())) << 20
}

func (s script) has(kinds ...string) bool {
	return slices.ContainsFunc(s, func(f fault) bool { return slices.Contains(kinds, f.kind) })
}

// play lets the faults of a script happen, and ends them all.
func (w *chaosWorld) play(s script) {
	began := time.Now()
	var all sync.WaitGroup
	defer all.Wait()
	for _, f := range slices.SortedStableFunc(slices.Values(s), func(a, b fault) int { return cmp.Compare(a.at, b.at) }) {
		w.pause(w.t.Context(), f.at-time.Since(began))
		if w.checkRunning(); w.t.Failed() {
			return
		}
		if !f.alone && f.kind != "wipe" {
			befallen := w.befall(f)
			all.Go(func() { w.suffer(f, befallen) })
			continue
		}
		if all.Wait(); !w.heal() {
			return
		}
		if w.suffer(f, w.befall(f)); f.kind == "wipe" && !w.heal() {
			return
		}
		began = time.Now().Add(-f.at - f.hold)
	}
}

// checkRunning fails the test if a node has ended by itself.
func (w *chaosWorld) checkRunning() {
	w.faulty.mu.Lock()
	defer w.faulty.mu.Unlock()
	for i, b := range w.c.Nodes {
		if has := w.faulty.has[i]; !slices.Contains([]string{"kill", "stop", "rot", "decay", "blackout"}, has) && b.Ended() {
			w.t.Errorf("%s has ended by itself", b.Name)
		}
	}
}

// befall chooses and marks the nodes of a fault. It returns none if other faults have them all.
func (w *chaosWorld) befall(f fault) []int {
	befallen := []int{w.victim(f.who)}
	w.faulty.mu.Lock()
	defer w.faulty.mu.Unlock()
	switch {
	case befallen[0] < 0 || f.kind == "blackout" && len(w.faulty.has) > 0:
		return nil
	case f.kind == "blackout":
		befallen = []int{0, 1, 2}
	}
	for _, i := range befallen {
		w.faulty.has[i] = f.kind
	}
	return befallen
}

// suffer begins a fault, holds it and ends it.
func (w *chaosWorld) suffer(f fault, befallen []int) {
	if len(befallen) == 0 {
		return
	}
	victim := w.c.Nodes[befallen[0]]
	w.t.Logf("%v: %s %s (%s) for %v", time.Since(w.ledger.began).Round(time.Millisecond), f.kind, victim.Name, f.who, f.hold)
	end, err := faultKinds[f.kind].begin(w, befallen[0])
	if err != nil {
		w.t.Errorf("%v: %v", f, err)
	}
	if end == nil {
		return
	}
	w.pause(w.t.Context(), f.hold)
	if f.alone {
		w.goesOnWithout(victim)
	}
	if err := end(); err != nil {
		w.t.Errorf("ending %v: %v", f, err)
	}
	w.faulty.mu.Lock()
	defer w.faulty.mu.Unlock()
	for _, i := range befallen {
		delete(w.faulty.has, i)
	}
}

// heal waits until all nodes serve and each says that one may fail, and reports whether they do.
func (w *chaosWorld) heal() bool {
	began := time.Now()
	err := admin.AwaitSettled(w.c)
	if err == nil {
		err = admin.AwaitTolerance(1, w.c.Nodes...)
	}
	if err != nil {
		w.t.Errorf("the cluster does not heal by itself: %v", err)
		return false
	}
	w.t.Logf("healed after %v", time.Since(began).Round(time.Millisecond))
	return true
}

// goesOnWithout waits until every other node writes and the clients of both protocols make
// progress.
func (w *chaosWorld) goesOnWithout(lost *harness.Broker) {
	began, before := time.Now(), w.ledger.progress()
	err := harness.Await(2*patience, "clients to go on without "+lost.Name, func() error {
		if now := w.ledger.progress(); now.confirmed == before.confirmed || now.settled == before.settled || now.produced == before.produced {
			return fmt.Errorf("they came from %+v to %+v", before, now)
		}
		for _, b := range w.c.Nodes {
			if b == lost {
				continue
			}
			if err := admin.Writes(b); err != nil {
				return fmt.Errorf("%s does not write: %w", b.Name, err)
			}
		}
		return nil
	})
	if err != nil {
		w.t.Error(err)
		return
	}
	w.t.Logf("clients go on without %s after a further %v", lost.Name, time.Since(began).Round(time.Millisecond))
}
