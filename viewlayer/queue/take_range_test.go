package queue

import (
	"bytes"
	"context"
	"slices"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// newCrew has a worker with a prefetch of 1 on each node. They hold the first three of 30 messages.
func newCrew(t *testing.T, args ...any) *workers {
	w := newWorkers(t, args...)
	w.add(1, "a", "b", "c")
	w.burst(30)
	w.expectShares(3, 1, 1, 1)
	w.awaitNoTurns()
	return w
}

// awaitNoTurns waits until the nodes without credit have left the rotation. That takes a proposal,
// which would block its node's takes while the log is held.
func (w *workers) awaitNoTurns() {
	w.t.Helper()
	for _, s := range w.nodes {
		s.check(s.v.awaitLatest(w.t.Context())) // a held log would hide the last messages from it
	}
	w.awaitRotation("the end of the turns", func(members int) bool { return members < 2 })
}

// awaitProposals holds the log, calls start, and waits until n more proposals are waiting.
func (w *workers) awaitProposals(n int, start func()) {
	w.t.Helper()
	w.order.Hold()
	before := w.order.Len()
	start()
	seed.Await(w.t, "the proposals", func() bool { return w.order.Len() >= before+n })
}

// giveCredit lets the workers take one more message each.
func (w *workers) giveCredit(workers ...int) {
	for _, i := range workers {
		w.sinks[i].settled(1)
		w.consumers[i].Wake()
	}
}

// latestOffsets returns the offset of each worker's last message.
func (w *workers) latestOffsets() (offsets []int64) {
	for _, s := range w.sinks {
		s.mu.Lock()
		offsets = append(offsets, s.got[len(s.got)-1].offset)
		s.mu.Unlock()
	}
	return offsets
}

func (w *workers) conflicts() (n int64) {
	for _, s := range w.nodes {
		n += s.v.counts.conflicts.Load()
	}
	return n
}

func TestSlidingTakesOfAllNodesSucceedInOneRound(t *testing.T) {
	t.Parallel()
	w := newCrew(t)
	before := w.conflicts()
	w.awaitProposals(3, func() { w.giveCredit(0, 1, 2) })
	w.order.Release()
	w.expectShares(6, 2, 2, 2)
	if got := slices.Sorted(slices.Values(w.latestOffsets())); !slices.Equal(got, []int64{3, 4, 5}) {
		t.Errorf("the workers have the offsets %v", got)
	}
	if n := w.conflicts() - before; n > 0 {
		t.Errorf("%d takes have conflicted", n)
	}
}

// The drop passes over the offset 3, and leaves the cursor within the take's window.
func TestSlidingTakeDoesNotOvertakeWhatADropPassedOver(t *testing.T) {
	t.Parallel()
	w := newWorkers(t)
	w.add(3, "b")
	w.burst(30)
	w.expectShares(3, 3)
	q, err := w.nodes["b"].find("q").lock(t.Context())
	w.first.check(err)
	q.rangeClaimer.hasLost = true // as after a conflict with another node's Get
	q.taking.unlock()

	dropper, err := w.first.find("q").lockLatest(t.Context())
	w.first.check(err)
	w.first.check(dropper.load(0))
	dropped := make(chan error, 1)
	w.awaitProposals(1, func() {
		go func() { dropped <- dropper.withdraw(t.Context(), 0, withdrawal{nil: {4}}, nil) }()
	})
	w.awaitProposals(1, func() { w.giveCredit(0) })
	w.order.Release()
	w.first.check(<-dropped)
	dropper.taking.unlock()
	if w.expectShares(4, 4); w.latestOffsets()[0] != 3 {
		t.Errorf("the worker has got the offset %d before 3", w.latestOffsets()[0])
	}
	w.first.commitOps(w.first.v.Deleting(dropper.Topic())...)
	if n := w.first.store.Count(fencePrefix); n > 0 {
		t.Error("the fence key has outlived its queue")
	}
}

// Node b reads the index only when a take does, as if its follower were always late.
func TestCompetingWorkersOvertakeNoSkippedMessage(t *testing.T) {
	t.Parallel()
	w := newCrew(t)
	w.ends["b"]()
	b, q, getter := w.nodes["b"], w.first.find("q"), w.first.holder("getter")
	for i, step := range []struct {
		before func()
		want   int64
	}{
		{func() { w.first.check(q.Drop(t.Context(), Position{Offset: 9})) }, 3},
		{func() { w.first.get("q", getter) }, 5},
		{func() { w.first.check(q.Drop(t.Context(), Position{Offset: 6})) }, 7},
	} {
		step.before()
		w.passed(b)
		b.find("q").prune(0)
		w.giveCredit(1)
		if w.expectShares(4+i, 1, 2+i, 1); w.latestOffsets()[1] != step.want {
			t.Fatalf("the worker has got the offset %d before %d", w.latestOffsets()[1], step.want)
		}
	}
}

func TestSlidingTakeStopsBeforeAnExpiredMessage(t *testing.T) {
	t.Parallel()
	w := newWorkers(t, "x-message-ttl", 60_000)
	w.add(1, "a", "b", "c")
	w.burst(3)
	w.expectShares(3, 1, 1, 1)
	w.burst(1)
	young := w.clock.Add(-100_000) + 100_000
	w.burst(1)
	w.clock.Store(young)
	w.burst(5)
	w.awaitNoTurns()
	w.awaitProposals(2, func() { w.giveCredit(0, 1) })
	w.order.Release()
	w.expectShares(5, 2, 2, 1)
	if got := slices.Sorted(slices.Values(w.latestOffsets()[:2])); !slices.Equal(got, []int64{3, 5}) {
		t.Errorf("the workers have the offsets %v, and 4 has expired", got)
	}
}

// overtakenOrder runs a function before each proposal.
type overtakenOrder struct {
	*logtest.Order
	before func(proposal []byte)
}

func (o overtakenOrder) Propose(ctx context.Context, proposal []byte) error {
	o.before(proposal)
	return o.Order.Propose(ctx, proposal)
}

// The worker wants messages on both sides of a gap, so its first takes are exact.
func TestSlidingTakesDoNotStarveAnExactOne(t *testing.T) {
	t.Parallel()
	w := newWorkers(t)
	w.burst(60)
	q := w.first.find("q")
	w.first.commitOps(logstore.Delete(q.t.Shards[0], one(15)))
	rival := w.first.holder("rival")
	w.orderOf = func(string) logstore.Sequencer {
		return overtakenOrder{w.order, func(proposal []byte) {
			if bytes.Contains(proposal, []byte(newCursor(q.t.ID, 0).key)) {
				_, _, _ = q.Get(t.Context(), rival, false, func(*Delivery) {}) // the test may have ended
			}
		}}
	}
	w.start("d")
	w.add(20, "d")
	seed.Await(t, "a delivery", func() bool { return w.nodes["d"].v.Stats().Taken > 0 })
	w.sinks[0].mu.Lock()
	defer w.sinks[0].mu.Unlock()
	if first := w.sinks[0].got[0].offset; first != lossesMax+1 {
		t.Errorf("the worker's first message has the offset %d", first)
	}
}
