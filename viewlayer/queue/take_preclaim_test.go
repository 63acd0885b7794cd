package queue

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/queue/internal/schedule"
)

// worker is a consumer of queue "q" with prefetch 1 that may preclaim. The clock stands still
// unless a test moves it, so the worker is fast, and no timer ends a preclaim by itself.
type worker struct {
	*workers
	node *stand
	h    *Holder
	to   *sink
	c    *Consumer
	held got // the last delivery
}

const backlog = 400

func newWorker(t *testing.T, args ...any) *worker {
	ws := newWorkersWithTimers(t, preclaimFor, args...)
	ws.burst(backlog)
	return addWorker(ws, "b")
}

func addWorker(ws *workers, node string) *worker {
	w := &worker{workers: ws, node: ws.nodes[node], to: newSink(1)}
	ws.passed(w.node)
	w.h = w.node.holder("h")
	c, err := w.node.find("q").Consume(ws.t.Context(), Subscription{Holder: w.h, Sink: w.to, Preclaim: true})
	w.node.check(err)
	w.c = c
	return w
}

func (w *worker) receive() got {
	w.t.Helper()
	w.to.await(w.t, "a delivery", func() bool { return len(w.to.got) > 0 })
	w.held = w.to.take()[0]
	return w.held
}

// expect receives the message at an offset, which must have come back so often.
func (w *worker) expect(offset int64, acquired uint32) {
	w.t.Helper()
	expectDelivery(w.t, w.receive(), offset, acquired)
}

func expectDelivery(t *testing.T, g got, offset int64, acquired uint32) {
	t.Helper()
	if g.offset != offset || g.body != strconv.FormatInt(offset, 10) || g.acquired != acquired || g.redelivered != (acquired > 0) {
		t.Fatalf("got %+v, want message %d that has come back %d times", g, offset, acquired)
	}
}

// freeCredit holds the preclaimer's lock. Otherwise a delivery that has read the clock or the
// priorities before the test changed them could use the credit.
func (w *worker) freeCredit() {
	w.c.preclaimer.mu.Lock()
	w.to.settled(1)
	w.c.preclaimer.mu.Unlock()
	w.c.Wake()
}

func (w *worker) ack() {
	w.node.check(w.h.Settle(w.t.Context(), []Lease{w.held.lease}))
	w.freeCredit()
}

// waiting returns how many messages are preclaimed while no take is under way.
func (w *worker) waiting() int {
	w.node.check(w.c.q.taking.lock(w.t.Context(), w.node.v))
	defer w.c.q.taking.unlock()
	p := w.c.preclaimer
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.count
}

// speedUp works until the worker holds a message and some more are preclaimed.
func (w *worker) speedUp() {
	w.t.Helper()
	for w.receive(); w.waiting() < 8; w.receive() {
		if w.held.offset == backlog/2 {
			w.t.Fatal("nothing is preclaimed")
		}
		w.ack()
	}
}

// expectNonePreclaimed works for a while, and expects that every claim is for one message.
func (w *worker) expectNonePreclaimed(meanwhile func()) {
	w.t.Helper()
	for range 3 * schedule.TrustedFrom {
		w.receive()
		if n := len(w.held.lease.c.held); n > 1 || w.waiting() > 0 {
			w.t.Fatalf("message %d is one of a claim for %d, and %d are preclaimed", w.held.offset, n, w.waiting())
		}
		meanwhile()
		w.ack()
	}
}

func TestPreclaimedMessagesNeedNoRoundTrip(t *testing.T) {
	t.Parallel()
	w := newWorker(t)
	w.speedUp()
	n := w.waiting()
	w.order.Hold()
	defer w.order.Mend()
	for range n {
		w.freeCredit()
		w.expect(w.held.offset+1, 0)
	}
}

func TestTheNextJobOfASteadyWorkerIsPreclaimed(t *testing.T) {
	t.Parallel()
	w := newWorker(t)
	for w.receive(); w.waiting() == 0; w.receive() {
		if w.held.offset == backlog/2 {
			t.Fatal("nothing is preclaimed")
		}
		w.node.clock.Add(100)
		w.ack()
	}
	if n := w.waiting(); n != 1 || w.held.offset < schedule.TrustedFrom {
		t.Errorf("%d messages are preclaimed after %d jobs", n, w.held.offset)
	}
}

func TestPreclaimedMessagesAreNobodyElses(t *testing.T) {
	t.Parallel()
	w := newWorker(t)
	w.speedUp()
	last := w.held.offset + int64(w.waiting())
	w.passed(w.first)
	if g := w.first.get("q", w.first.holder("other")); g.offset <= last {
		t.Errorf("another node got message %d, and those up to %d are preclaimed", g.offset, last)
	}
	if n, err := w.c.q.undelivered(); err != nil || n < backlog-w.held.offset-2 {
		t.Errorf("after message %d, %d count as undelivered; error %v", w.held.offset, n, err)
	}
}

func TestPreclaimedMessagesGoBackUnchanged(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	for name, end := range map[string]func(w *worker){
		"the worker stalls": func(w *worker) { w.expireTimers() },
		"its process was suspended": func(w *worker) {
			w.node.clock.Add(preclaimFor.Milliseconds())
			w.c.Wake()
		},
		"it is cancelled": func(w *worker) { w.node.check(w.c.Cancel(ctx)) },
		"it is cancelled without a majority": func(w *worker) {
			w.order.Cut()
			if w.c.Cancel(ctx) == nil {
				w.t.Error("the cancellation reports no error")
			}
			w.order.Mend()
			_, err := w.node.v.Sweep(ctx)
			w.node.check(err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorker(t)
			w.speedUp()
			end(w)
			seed.Await(t, "only the delivered message is claimed", func() bool { return w.c.q.out.Load() == 1 })
			w.first.check(w.first.v.catchUp(ctx))
			expectDelivery(t, w.first.get("q", w.first.holder("other")), w.held.offset+1, 0)
		})
	}
}

func TestClosingCountsOnlyWhatWasDelivered(t *testing.T) {
	t.Parallel()
	w := newWorker(t)
	w.speedUp()
	w.node.check(w.h.Close(t.Context(), ConnectionLost))
	h := w.node.holder("other")
	expectDelivery(t, w.node.get("q", h), w.held.offset, 1)
	expectDelivery(t, w.node.get("q", h), w.held.offset+1, 0)
}

func TestPreclaimedMessagesOfADeadNodeAreRedelivered(t *testing.T) {
	t.Parallel()
	w := newWorker(t)
	w.speedUp()
	w.first.check(w.first.v.Reap(t.Context(), w.dead(w.kill("b"))))
	h := w.first.holder("other")
	for i := range int64(8) {
		expectDelivery(t, w.first.get("q", h), w.held.offset+i, 1)
	}
}

func TestGetAndPurgeSeePreclaimedMessages(t *testing.T) {
	t.Parallel()
	w := newWorker(t)
	w.speedUp()
	expectDelivery(t, w.node.get("q", w.node.holder("other")), w.held.offset+1, 0)
	w.ack()
	w.speedUp()
	if n, err := w.node.v.Purge(t.Context(), "/", "q", ""); err != nil || n != backlog-w.held.offset-1 {
		t.Errorf("after message %d, %d were purged; error %v", w.held.offset, n, err)
	}
}

func TestPreclaimedMessagesExpire(t *testing.T) {
	t.Parallel()
	w := newWorker(t, "x-message-ttl", 10_000)
	w.speedUp()
	ds, now := []Delivery{{Timestamp: w.clock.Load()}}, w.node.now().Add(9900*time.Millisecond)
	if wait := w.c.q.preclaimUntil(ds, now).Sub(now); wait != 100*time.Millisecond {
		t.Errorf("a message with 100 ms to live may wait %v", wait)
	}
	w.node.clock.Add(10_000)
	w.ack()
	seed.Await(t, "the messages expire", func() bool { return w.node.v.Stats().Expired == backlog-w.held.offset-1 })
}

func TestPreclaimedMessagesHaveUsedUpTheirGrace(t *testing.T) {
	t.Parallel()
	w := addWorker(newWorkersWithTimers(t, preclaimFor, "x-message-ttl", arrivalGrace/2), "b")
	w.burst(backlog)
	w.speedUp()
	w.c.q.parts[0].waited.Store(0) // as if no take had found the worker without credit
	w.node.clock.Add(arrivalGrace / 2)
	first := w.held.offset + 1
	w.ack()
	seed.Await(t, "a message expires", func() bool { return w.node.v.Stats().Expired > 0 })
	if gs := w.to.take(); len(gs) > 0 && gs[0].offset == first {
		t.Errorf("the worker gets %+v", gs[0])
	}
}

func TestNothingIsPreclaimed(t *testing.T) {
	t.Parallel()
	t.Run("for a slow worker", func(t *testing.T) {
		t.Parallel()
		w := newWorker(t)
		w.expectNonePreclaimed(func() { w.node.clock.Add(200) })
	})
	t.Run("for steady jobs that would expire at a failed node", func(t *testing.T) {
		t.Parallel()
		w := newWorker(t, "x-message-ttl", 10_000)
		w.expectNonePreclaimed(func() { w.node.clock.Add(50) })
	})
	for _, args := range [][]any{
		{"x-max-length", 1000}, {"x-single-active-consumer", true}, {"x-max-priority", 2}, {"x-requeue", "tail"}, {"x-message-ttl", 100},
	} {
		t.Run(fmt.Sprint("with ", args[0]), func(t *testing.T) {
			t.Parallel()
			newWorker(t, args...).expectNonePreclaimed(func() {})
		})
	}
}

func TestAShortBacklogGoesToIdleWorkers(t *testing.T) {
	t.Parallel()
	w := newWorker(t)
	for w.receive().offset < backlog-1 {
		w.ack()
	}
	w.add(10, "b")
	w.burst(3)
	w.expectShares(3, 3)
}

// One worker gets each message in its turn, whatever ends its preclaims.
func TestPreclaimsKeepTheOrder(t *testing.T) {
	t.Parallel()
	t.Run("with takes", func(t *testing.T) { expectPreclaimsInOrder(t, newWorker(t), func(*worker, int) {}) })
	t.Run("with dealing", func(t *testing.T) {
		ws := newWorkersWithTimers(t, preclaimFor)
		ws.dispatchOnAppend()
		ws.kill("b")
		ws.start("b")
		w := addWorker(ws, "b")
		d := &assigned{workers: ws, shard: w.c.q.Topic().Shards[0]}
		// The first message of each group is assigned. A large group is a backlog, and is claimed ahead.
		groups := 0
		expectPreclaimsInOrder(t, w, func(w *worker, offset int) {
			if offset == d.sent {
				(&player{d: d, node: w.node, c: w.c}).assign(min([]int{1, 1, 2, 1, 3, 1, 1, 2, 1, 1, 1, 1, 24}[groups%13], backlog-offset))
				groups++
			}
		})
	})
}

func expectPreclaimsInOrder(t *testing.T, w *worker, before func(w *worker, offset int)) {
	random := seed.Rand(t)
	for offset, acquired := int64(0), uint32(0); offset < backlog; {
		before(w, int(offset))
		w.expect(offset, acquired)
		switch random.IntN(60) {
		case 0:
			w.node.check(w.h.Requeue(t.Context(), []Lease{w.held.lease}, Nacked))
			w.freeCredit()
			acquired++
			continue
		case 1:
			w.expireTimers()
		case 2:
			w.node.check(w.c.Cancel(t.Context()))
			w.ack()
			w = addWorker(w.workers, "b")
			offset, acquired = offset+1, 0
			continue
		}
		w.ack()
		offset, acquired = offset+1, 0
	}
	if left := w.node.indexRecords(); len(left) > 0 {
		t.Errorf("the index has %v", left)
	}
}

func TestARequeuedMessageComesBeforePreclaimedOnes(t *testing.T) {
	t.Parallel()
	w := newWorker(t)
	w.speedUp()
	w.node.check(w.h.Requeue(t.Context(), []Lease{w.held.lease}, Nacked))
	w.freeCredit()
	w.expect(w.held.offset, 1)
	w.ack()
	w.expect(w.held.offset+1, 0)
}

func TestFastWorkersOnAllNodesGetEachMessageOnce(t *testing.T) {
	t.Parallel()
	ws := newWorkersWithTimers(t, preclaimFor)
	all := []*worker{addWorker(ws, "a"), addWorker(ws, "b"), addWorker(ws, "c"), addWorker(ws, "c")}
	ws.burst(backlog)
	var offsets []int64
	for random := seed.Rand(t); len(offsets) < backlog; time.Sleep(50 * time.Microsecond) {
		for _, w := range all {
			for _, w.held = range w.to.take() {
				expectDelivery(t, w.held, w.held.offset, 0)
				offsets = append(offsets, w.held.offset)
				w.ack()
			}
		}
		if random.IntN(50) == 0 {
			ws.expireTimers()
		}
	}
	if slices.Sort(offsets); len(slices.Compact(offsets)) != backlog {
		t.Error("a message was delivered twice")
	}
}

// A read ends after about 85 of these messages, and leaves a rest of about 20 after a take of 64.
func TestTheRestOfAReadCostsNoRoundTripOfItsOwn(t *testing.T) {
	t.Parallel()
	const credit = 64
	fill := func(partitions int) (*stand, *Holder) {
		s := newCrowd(t, "a").nodes["a"]
		s.declare("q", "x-partitions", partitions)
		s.publish("q", slices.Repeat([]string{strings.Repeat("x", 3000)}, 5*credit*partitions)...)
		return s, s.holder("h")
	}
	s, h := fill(1)
	for i := range 4 {
		if n := len(s.takeSome("q", h, credit)); n != credit {
			t.Errorf("take %d has %d messages", i, n)
		}
	}
	s, h = fill(2)
	s.takeSome("q", h, credit)
	s.find("q").turn++
	s.takeSome("q", h, credit)
	if part := s.takeSome("q", h, credit)[0].lease.c.part; part != 1 {
		t.Error("the second partition does not get its turn")
	}
}

func TestPreclaimedMessagesStayBehindAHigherPriority(t *testing.T) {
	t.Parallel()
	for name, stall := range map[string]func(*worker){
		"they still wait": func(*worker) {},
		"they have gone back": func(w *worker) {
			w.expireTimers()
			seed.Await(w.t, "only the delivered message is claimed", func() bool { return w.c.q.out.Load() == 1 })
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorker(t, argType, "quorum")
			w.speedUp()
			stall(w)
			last := w.held.offset
			w.node.check(w.node.publishWithPriority(w.node.find("q").Topic(), 9, "urgent"))
			w.ack()
			if g := w.receive(); g.body != "urgent" {
				t.Fatalf("message %q comes before the urgent one", g.body)
			}
			w.ack()
			w.expect(last+1, 0)
			// A message that was delivered before still precedes all others.
			w.node.check(w.node.publishWithPriority(w.node.find("q").Topic(), 9, "urgent"))
			w.node.check(w.h.Requeue(t.Context(), []Lease{w.held.lease}, Nacked))
			w.freeCredit()
			w.expect(last+1, 1)
		})
	}
}
