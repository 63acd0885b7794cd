package queue

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// workers are consumers of queue "q" on three nodes. No turn is overdue unless a test says so.
type workers struct {
	*crowd
	first     *stand
	sinks     []*sink
	consumers []*Consumer

	mu     sync.Mutex
	timers []chan time.Time
}

func newWorkers(t *testing.T, args ...any) *workers {
	return newWorkersWithTimers(t, turnTimeout, args...)
}

// newWorkersWithTimers leaves the timers of one duration to expireTimers.
func newWorkersWithTimers(t *testing.T, manual time.Duration, args ...any) *workers {
	w := &workers{crowd: newCrowd(t)}
	w.after = func(d time.Duration) <-chan time.Time {
		if d != manual {
			return time.After(d)
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		w.timers = append(w.timers, make(chan time.Time))
		return w.timers[len(w.timers)-1]
	}
	w.first = w.start("a")
	w.first.declare("q", args...)
	w.start("b")
	w.start("c")
	return w
}

func (w *workers) expireTimers() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, timer := range w.timers {
		close(timer)
	}
	w.timers = nil
}

func (w *workers) add(prefetch int, nodes ...string) {
	for _, name := range nodes {
		s, to := w.nodes[name], newSink(prefetch)
		w.sinks, w.consumers = append(w.sinks, to), append(w.consumers, s.consume("q", s.holder("h"), to, false))
	}
}

// burst publishes n messages in one transaction.
func (w *workers) burst(n int) {
	var g publish.WriteBatch
	to := []*topic.Topic{w.first.find("q").Topic()}
	for i := range n {
		w.first.check(g.Add(to, &message.Published{RoutingKey: []byte("q"), Body: fmt.Append(nil, i)}, w.clock.Load()))
	}
	w.first.check(g.Commit(w.t.Context(), w.first.store, logstore.Txn{}))
}

// shares waits until the workers have n messages in all, and returns how many each has.
func (w *workers) shares(n int, meanwhile ...func()) (each []int) {
	w.t.Helper()
	seed.Await(w.t, fmt.Sprint(n, " messages"), func() bool {
		for _, f := range meanwhile {
			f()
		}
		total := 0
		each = each[:0]
		for _, s := range w.sinks {
			s.mu.Lock()
			each, total = append(each, len(s.got)), total+len(s.got)
			s.mu.Unlock()
		}
		return total == n
	})
	return each
}

func (w *workers) expectShares(n int, want ...int) {
	w.t.Helper()
	if got := w.shares(n); !slices.Equal(got, want) {
		w.t.Fatalf("the workers have %v, want %v", got, want)
	}
}

// isOut reports whether a node's consumer has been taken out of the rotation.
func (w *workers) isOut(node string) (out bool) {
	w.first.find("q").eachConsumerEntry(func(s consumerEntry) {
		_, o, _ := parseConsumerKey(s.key)
		out = out || o.node == node && s.state == consumerBlocked
	})
	return out
}

// awaitWaiting waits until the nodes have started their timers for the turn that is due.
func (w *workers) awaitWaiting(nodes ...string) {
	w.t.Helper()
	for _, name := range nodes {
		s := w.nodes[name]
		seed.Await(w.t, name+" to wait for the turn", func() bool {
			rot := &s.find("q").rotation
			last, _ := s.store.Get(rot.key)
			awaited := rot.awaited.Load()
			return len(last) > 0 && awaited != nil && strings.HasPrefix(awaited.name, string(last))
		})
	}
}

// awaitMembers waits until every node counts so many nodes in the rotation.
func (w *workers) awaitMembers(n int) {
	w.t.Helper()
	w.awaitRotation(fmt.Sprint(n, " nodes in the rotation"), func(members int) bool { return members == n })
}

// awaitRotation waits until every node's count of the rotation's members is as wanted.
func (w *workers) awaitRotation(what string, isWanted func(members int) bool) {
	w.t.Helper()
	for _, s := range w.nodes {
		seed.Await(w.t, what, func() bool {
			q, err := s.find("q").lock(w.t.Context())
			s.check(err)
			defer q.taking.unlock()
			return isWanted(len(q.ring(0).Members))
		})
	}
}

func TestWorkersOnDifferentNodesShareABurst(t *testing.T) {
	t.Parallel()
	for _, args := range [][]any{nil, {"x-queue-type", "quorum"}} {
		w := newWorkers(t, args...)
		w.add(250, "a", "b", "c")
		w.burst(12)
		w.expectShares(12, 4, 4, 4)
		w.burst(301)
		w.expectShares(313, 105, 104, 104)
		w.burst(5) // in the middle of a round
		w.expectShares(318, 106, 106, 106)
	}
}

func TestEveryWorkerCountsWhicheverNodeItIsOn(t *testing.T) {
	t.Parallel()
	w := newWorkers(t)
	w.add(0, "a", "a", "a", "b")
	for i := range 8 {
		w.burst(1)
		w.shares(i + 1)
	}
	w.expectShares(8, 2, 2, 2, 2)
	w.burst(40)
	w.expectShares(48, 12, 12, 12, 12)
}

func TestANodeWithoutCreditIsPassedOverUntilItHasSome(t *testing.T) {
	t.Parallel()
	w := newWorkers(t)
	w.add(1, "a")
	w.add(100, "b", "c")
	w.burst(21)
	w.expectShares(21, 1, 10, 10)
	w.awaitMembers(2)
	w.sinks[0].settled(1)
	w.consumers[0].Wake()
	w.awaitMembers(3)
	w.burst(3)
	w.expectShares(24, 2, 11, 11)
}

func TestADeadNodeHoldsUpOneTurn(t *testing.T) {
	t.Parallel()
	w := newWorkers(t)
	w.add(100, "a", "b", "c")
	w.kill("b")
	w.burst(3)
	w.expectShares(1, 1, 0, 0)
	w.awaitWaiting("a", "c")
	w.expireTimers() // the only time that a turn is overdue
	w.expectShares(3, 2, 0, 1)
	if !w.isOut("b") || w.isOut("a") || w.isOut("c") {
		t.Fatalf("out of the rotation: a %v, b %v, c %v; want only b", w.isOut("a"), w.isOut("b"), w.isOut("c"))
	}
	w.awaitMembers(2)
	w.burst(30)
	w.expectShares(33, 17, 0, 16)
}

func TestALargeBacklogWaitsForNoTurn(t *testing.T) {
	t.Parallel()
	w := newWorkers(t)
	w.add(0, "a", "b")
	w.kill("b")
	w.burst(4 * takeMax)
	w.expectShares(3*takeMax, 3*takeMax, 0)
}

func TestTheRotationKeyGoesWithItsQueue(t *testing.T) {
	t.Parallel()
	w := newWorkers(t)
	w.add(100, "a", "b")
	w.burst(2)
	w.expectShares(2, 1, 1)
	w.first.check(w.first.v.deleteQueue(t.Context(), w.first.find("q").Topic(), logstore.Txn{}))
	if n := w.first.store.Count(rotationPrefix); n > 0 {
		t.Errorf("%d keys are left", n)
	}
}
