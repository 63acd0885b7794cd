package exchange

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// A backtracking matcher would not finish any of these.
func TestPatternsFullOfWildcardsMatchQuickly(t *testing.T) {
	t.Parallel()
	s := newStand(t, "a", "b", "c")
	s.bind("amq.topic", "a", strings.Repeat("#.", 127)+"z")
	s.bind("amq.topic", "b", strings.Repeat("#.a.", 63)+"z")
	s.bind("amq.topic", "c", strings.Repeat("#.*.", 63)+"z")
	s.expect("", "amq.topic", strings.Repeat("a.", 127)+"y")
	s.expect("a b c", "amq.topic", strings.Repeat("a.", 127)+"z")
	s.expect("a c", "amq.topic", strings.Repeat("*.", 127)+"z")
	s.expect("a c", "amq.topic", strings.Repeat("#.", 127)+"z")
}

func TestRoutingDoesNotWaitForAChange(t *testing.T) {
	t.Parallel()
	s := newStand(t, "q")
	s.bind("amq.topic", "q", "#")
	s.inspect(func(*mirror) { s.expect("q", "amq.topic", "k") })
}

func (s *stand) bindDevices(exchange string, from, to int) {
	for i := from; i < to; i++ {
		s.bind(exchange, "q", fmt.Sprintf("device.%d.*", i), "device", i, "site", "north")
	}
}

// The memory that a bind allocates stands for its work, and does not depend on the machine's load.
func TestBindingCostsTheSameBesideManyOthers(t *testing.T) {
	many := 5000
	if seed.Soaking() {
		many = 100_000
	}
	s := newStand(t)
	q := s.queue("q")
	s.declareAutoDelete("x")
	cheapest := func(from int) uint64 { // of several, since the log allocates now and then too
		least := ^uint64(0)
		for i := from; i < from+20; i++ {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			s.bindDevices("x", i, i+1)
			runtime.ReadMemStats(&after)
			least = min(least, after.TotalAlloc-before.TotalAlloc)
		}
		return least
	}
	first := cheapest(0)
	s.bindDevices("x", 20, many)
	if last := cheapest(many); last > 3*first {
		t.Errorf("a bind allocates %d bytes at first, and %d beside %d others", first, last, many)
	}
	s.expect("q", "x", "device.4321.up")
	s.must(s.topics.Delete(t.Context(), q))
	s.expectEmpty()
}

func TestRouterThatFellFarBehindLoadsEverythingAgain(t *testing.T) {
	t.Parallel()
	s := newStand(t, "a", "b")
	old := s.bind("amq.fanout", "a", "")
	other, err := Open(t.Context(), Options{Topics: s.catalog(s.store), NewID: s.nextID})
	s.must(err)
	s.must(s.Unbind(t.Context(), old))
	s.bind("amq.fanout", "b", "")
	var changes logstore.Txn // more than a watcher may be behind
	for range 20_000 {
		changes.Do = append(changes.Do, logstore.Remove(stampPrefix))
	}
	s.must(s.commit(t.Context(), changes))
	s.Router = other
	s.Refresh()
	s.expect("b", "amq.fanout", "")
}

func TestAllocRouting(t *testing.T) {
	s := newStand(t)
	for _, kind := range types {
		s.declare(string(kind), kind, argDelayedType, "topic")
	}
	for i := range 40 {
		q := s.queue(fmt.Sprint("q", i))
		for _, kind := range types {
			s.bind(string(kind), q.Name, "1", "site", "north")
		}
		s.bind("topic", q.Name, "#.*.#")
	}
	for _, kind := range types {
		m, to := published(string(kind), "1", "site", "north", "BCC", []string{strings.Repeat("k", 100)}), new(Route)
		if n := testing.AllocsPerRun(100, func() { s.must(s.Route("/", m, to)) }); n > 0 || len(to.Queues) == 0 {
			t.Errorf("%s: %v allocations for a message to %d queues", kind, n, len(to.Queues))
		}
	}
}

func BenchmarkRoute(b *testing.B) {
	for _, exchange := range []string{"amq.topic", "amq.headers"} {
		for _, bindings := range []int{100, 100_000} {
			b.Run(fmt.Sprint(exchange, "/", bindings), func(b *testing.B) {
				s := newStand(b, "q")
				s.bindDevices(exchange, 0, bindings)
				m, to := published(exchange, "device.77.up", "device", 77, "site", "north"), new(Route)
				b.ReportAllocs()
				for b.Loop() {
					if err := s.Route("/", m, to); err != nil || len(to.Queues) != 1 {
						b.Fatal(queueNames(to), err)
					}
				}
			})
		}
	}
}
