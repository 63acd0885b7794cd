package queue

import (
	"sync"
	"testing"
	"testing/synctest"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// newStandWithHeldSyncs returns a stand in a bubble of synctest, and a function that holds up the
// disk's syncs until its result is called. Meanwhile new messages are counted, and cannot be read.
func newStandWithHeldSyncs(t *testing.T) (s *stand, hold func() (release func())) {
	var mu sync.Mutex
	open := make(chan struct{})
	close(open)
	s = newStandOn(t, logstore.Options{FS: vfs.NewFault(vfs.NewMem(), func(op vfs.Op) error {
		mu.Lock()
		gate := open
		mu.Unlock()
		if op.Kind == vfs.OpSync {
			<-gate
		}
		return nil
	})})
	return s, func() func() {
		mu.Lock()
		defer mu.Unlock()
		gate := make(chan struct{})
		open = gate
		return func() { close(gate) }
	}
}

// whileUnsynced requeues a lease to the tail, and lets f get as far as it can before the sync.
// The checks run at that point.
func (s *stand) whileUnsynced(hold func() func(), h *Holder, l Lease, f func(), checks ...func()) {
	release := sync.OnceFunc(hold())
	defer release()
	s.check(h.Requeue(s.t.Context(), []Lease{l}, Nacked))
	var running sync.WaitGroup
	running.Go(f)
	synctest.Wait()
	for _, check := range checks {
		check()
	}
	release()
	running.Wait()
	synctest.Wait()
}

func TestAPurgeTakesWhatHasJustMovedToTheTail(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, hold := newStandWithHeldSyncs(t)
		s.declare("q", argRequeue, "tail")
		s.publish("q", "a")
		h := s.holder("h")
		s.whileUnsynced(hold, h, s.get("q", h).lease, func() {
			if n, err := s.v.Purge(t.Context(), "/", "q", ""); n != 1 || err != nil {
				t.Errorf("purged %d, %v", n, err)
			}
		})
		s.expectAll("q")
	})
}

// A full disk can hold up a sync for good, and a purge is what makes room.
func TestAPurgeOfAPlainQueueDeletesBeforeTheNextSync(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, hold := newStandWithHeldSyncs(t)
		s.declare("moving", argRequeue, "tail")
		s.declare("q")
		s.publish("moving", "a")
		s.publish("q", "b")
		h, sh := s.holder("h"), s.find("q").t.Shards[0]
		s.whileUnsynced(hold, h, s.get("moving", h).lease, func() {
			if _, err := s.v.Purge(t.Context(), "/", "q", ""); err != nil {
				t.Error(err)
			}
		}, func() {
			if n, err := s.store.Live(sh); n != 0 || err != nil {
				t.Errorf("%d messages are left before the sync, %v", n, err)
			}
		})
	})
}

// The trim has passed the low priority while it seemed empty, and its message is readable since.
func TestAHighPriorityGivesNoWayToTheBytesOfALowOneThatATrimHasPassed(t *testing.T) {
	t.Parallel()
	for limit, want := range map[int][]string{12: {"high 1", "high 2"}, 11: {"high 2"}} {
		s := newStand(t)
		s.declare("q", "x-queue-type", "quorum", "x-max-length-bytes", limit)
		to := s.find("q").t
		s.check(s.publishWithPriority(to, 1, "the low one"))
		s.check(s.publishWithPriority(to, 9, "high 1"))
		s.check(s.publishWithPriority(to, 9, "high 2"))
		q, err := s.v.lockQueue(t.Context(), to)
		s.check(err)
		for _, part := range q.dropOrder() {
			if n, _ := s.store.Live(q.parts[part].shard); n == 2 {
				s.check(q.takeDead(t.Context(), part, demand{asOf: s.clock.Load(), trimBelow: 2}))
			}
		}
		q.taking.unlock()
		s.expectAll("q", want...)
	}
}

func TestAHighPriorityGivesNoWayToALowOneThatIsNotSynced(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, hold := newStandWithHeldSyncs(t)
		s.declare("q", "x-queue-type", "quorum", "x-max-length", 2, argRequeue, "tail")
		h, to := s.holder("h"), s.find("q").t
		s.check(s.publishWithPriority(to, 1, "low"))
		low := s.get("q", h).lease
		s.check(s.publishWithPriority(to, 9, "high 1"))
		s.check(s.publishWithPriority(to, 9, "high 2"))
		s.whileUnsynced(hold, h, low, func() {
			q, err := s.v.lockQueue(t.Context(), to)
			if err == nil {
				err = q.trim(t.Context())
				q.taking.unlock()
			}
			if err != nil {
				t.Error(err)
			}
		})
		s.expectAll("q", "high 1", "high 2")
	})
}
