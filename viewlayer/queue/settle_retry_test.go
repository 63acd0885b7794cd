package queue

import (
	"runtime"
	"strconv"
	"sync"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// declareRetrying declares queue "q" with a first delay of 1000 ms, and returns a Retrier.
func (s *stand) declareRetrying(kind string, args ...any) *Retrier {
	s.t.Helper()
	s.declare("q", append(args, "x-delayed-retry-type", kind, "x-delayed-retry-min", 1000)...)
	return s.v.NewRetrier()
}

// retryAfter moves the clock and requeues all that is due.
func (s *stand) retryAfter(r *Retrier, ms int64) {
	s.t.Helper()
	s.clock.Add(ms)
	s.check(commitDurable(s.store))
	for {
		pause, err := r.Round(s.t.Context())
		if s.check(err); pause >= retryPause {
			return
		}
	}
}

func (s *stand) expectWaiting(ready, delayed int64) {
	s.t.Helper()
	if r, d := s.ready("q"), s.v.Stats().Delayed; r != ready || d != delayed {
		s.t.Fatalf("%d messages are ready and %d delayed, want %d and %d", r, d, ready, delayed)
	}
}

// delayMany spreads n messages over the partitions of queue "q", takes them and rejects them.
func (s *stand) delayMany(n int) {
	s.t.Helper()
	h, shards := s.holder("h"), s.find("q").t.Shards
	for i := 0; i < n; i += 500 {
		b := record.NewBuilder()
		for k := range 500 {
			b.Append(s.clock.Load(), nil, []byte(strconv.Itoa(i+k)), nil)
		}
		batch, err := b.Build()
		s.check(err)
		_, err = s.store.Commit(s.t.Context(), logstore.Txn{Do: []logstore.Op{logstore.AppendBatch(shards[i/500%len(shards)], batch)}})
		s.check(err)
		for len(s.takeSome("q", h, takeMax)) > 0 {
		}
		if i%5000 == 0 {
			s.check(h.requeueAll(s.t.Context(), Rejected))
		}
	}
	s.check(h.Close(s.t.Context(), Rejected))
}

func TestRetryTypeSelectsTheRequeuesThatAreDelayed(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"disabled", "all", "failed", "returned"} {
		for why, class := range map[Why]string{
			Rejected: "failed", ChannelClosed: "failed", ConnectionLost: "failed", Undelivered: "",
			Nacked: "returned", Recovered: "returned", BrokerClosed: "returned", TimedOut: "returned",
		} {
			s := newStand(t)
			s.declareRetrying(kind)
			s.publish("q", "a")
			h := s.holder("h")
			s.check(h.Requeue(t.Context(), []Lease{s.get("q", h).lease}, why))
			if _, ready := s.tryGet("q", h); ready == (kind == class || kind == "all" && class != "") {
				t.Errorf("type %s, reason %d: ready is %v", kind, why, ready)
			}
		}
	}
}

func TestRetryDelayGrowsWithFailuresUpToTheMaximum(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	r, h := s.declareRetrying("all", "x-delayed-retry-max", 2500, "x-delivery-limit", 4), s.holder("h")
	s.publish("q", "a")
	for i, step := range []struct {
		why   Why
		delay int64
	}{{Nacked, 1000}, {Rejected, 1000}, {Rejected, 2000}, {Nacked, 2000}, {Rejected, 2500}, {Rejected, 2500}} {
		g := s.get("q", h)
		if int(g.acquired) != i {
			t.Fatalf("delivery %d: %+v", i, g)
		}
		s.check(h.Requeue(t.Context(), []Lease{g.lease}, step.why))
		s.retryAfter(r, step.delay)
		s.expectWaiting(0, 1)
		s.retryAfter(r, 1)
		s.expectWaiting(1, 0)
	}
	s.check(h.Requeue(t.Context(), []Lease{s.get("q", h).lease}, Rejected))
	s.expectWaiting(0, 0) // over the delivery limit

	s.retryAfter(r, 0)
	if s.retryAfter(r, retryShardIdle); len(s.v.retryShards(retryPrefix)) > 0 {
		t.Error("idle retry shards are left")
	}
	if longest := (retryRules{min: message.TTLMax, max: message.TTLMax}); longest.delay(1<<32-1) != message.TTLMax {
		t.Error("the delay overflows")
	}
}

func TestShortRetryOvertakesALongOneAndTTLGoesOn(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	r, h := s.declareRetrying("all", "x-delayed-retry-max", 9000, "x-message-ttl", 2500), s.holder("h")
	s.publish("q", "twice", "once")
	s.check(h.Requeue(t.Context(), []Lease{s.get("q", h).lease}, Rejected))
	s.retryAfter(r, 1001)
	s.check(h.Requeue(t.Context(), []Lease{s.get("q", h).lease, s.get("q", h).lease}, Rejected))
	s.retryAfter(r, 1001)
	s.expectWaiting(1, 1)
	s.body("q", h, "once")
	s.retryAfter(r, 1000)
	s.expectWaiting(0, 0)
}

func TestRestartKeepsDueTimesAndDelaysWhatWasHeld(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declareRetrying("all")
	s.publish("q", "rejected", "settled", "held")
	h := s.holder("h")
	gs := s.takeSome("q", h, 3)
	s.check(h.Requeue(t.Context(), []Lease{gs[0].lease}, Rejected))
	s.check(h.Settle(t.Context(), []Lease{gs[1].lease}))
	s.clock.Add(600)
	s.topics, s.v = s.open("n1")
	r := s.v.NewRetrier()
	s.retryAfter(r, 400)
	s.expectWaiting(0, 2)
	s.retryAfter(r, 1)
	s.expectWaiting(1, 1)
	s.retryAfter(r, 600)
	s.expectWaiting(2, 0)
}

func TestPurgeAndDeleteRemoveDelayedMessages(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	r := s.declareRetrying("all", "x-max-priority", 2)
	s.delayMany(3000)
	if _, err := s.v.Delete(t.Context(), "/", "q", "", false, true); !is[*NotEmptyError](err) {
		t.Fatalf("delete if empty: %v", err)
	}
	if n, err := s.v.Purge(t.Context(), "/", "q", ""); n != 3000 {
		t.Fatalf("%d purged: %v", n, err)
	}
	s.expectWaiting(0, 0)
	s.delayMany(500)
	_, err := s.v.Delete(t.Context(), "/", "q", "", false, false)
	s.check(err)
	if s.retryAfter(r, 0); s.store.Stats().Shards != 1 {
		t.Error("shards other than the index are left")
	}
}

func TestRetriersOnAllNodesRequeueNothingTwice(t *testing.T) {
	t.Parallel()
	const n = 5000
	c := newCrowd(t, "n1", "n2", "n3")
	s := c.nodes["n1"]
	s.declareRetrying("failed", "x-max-priority", 2)
	s.delayMany(n)
	var all sync.WaitGroup
	for _, node := range c.nodes {
		c.passed(node)
		all.Go(func() { node.retryAfter(node.v.NewRetrier(), 1001) })
	}
	all.Wait()
	s.check(s.v.catchUp(t.Context()))
	s.expectWaiting(n, 0)
	seen, h := map[string]bool{}, s.holder("h")
	for gs := s.takeSome("q", h, n); len(gs) > 0; gs = s.takeSome("q", h, n) {
		for _, g := range gs {
			if seen[g.body] || g.failed != 1 {
				t.Fatalf("unexpected delivery %+v", g)
			}
			seen[g.body] = true
		}
	}
	if len(seen) != n {
		t.Errorf("%d of %d came back", len(seen), n)
	}
}

// The test measures the heap, so it is not parallel and keeps its log on the disk. It reopens the
// log first, because the size of the write buffers depends on timing.
func TestDelayedMessagesCostNoMemory(t *testing.T) {
	n := 100_000
	if seed.Soaking() {
		n = 1_000_000
	}
	s, dir := &stand{t: t}, t.TempDir()
	open := func() {
		var err error
		s.store, err = logstore.Open(logstore.Options{Dir: dir, SegmentBytes: 4 << 20})
		s.check(err)
		s.topics, s.v = s.open("n1")
	}
	open()
	defer func() { s.check(s.store.Close()) }()
	r := s.declareRetrying("all")
	heapAfter := func(messages int) int {
		s.delayMany(messages)
		if _, err := s.v.Sweep(t.Context()); s.v.Stats().Queues > 0 {
			t.Errorf("the queue stays in memory: %v", err)
		}
		s.check(s.store.Close())
		open()
		r = s.v.NewRetrier()
		s.retryAfter(r, 0)
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // the second one empties the pools
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}
	before := heapAfter(20_000)
	grown := heapAfter(n) - before
	if t.Logf("%d messages took %d bytes", n, grown); grown > 512<<10 {
		t.Error("the heap grows with the delayed messages")
	}
	s.retryAfter(r, 1001)
	s.expectWaiting(int64(n+20_000), 0)
}
