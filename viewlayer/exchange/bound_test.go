package exchange

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// tellsUnbound returns a function that reports how often AfterUnbound has called back for a queue.
func tellsUnbound(s *stand, r *Router, queue string) (calls func() int) {
	q, err := r.topics.Find("/", queue)
	s.must(err)
	told := make(chan bool, 2)
	r.AfterUnbound(q, func() { told <- true })
	return func() int {
		synctest.Wait()
		return len(told)
	}
}

func TestAFollowerTellsOfTheLastBindingThatAnotherNodeRemoves(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newStand(t, "q", "deleted", "never")
		s.declare("x", Direct)
		s.bind("x", "q", "k")
		s.bind("amq.direct", "deleted", "k")
		second := s.bind("amq.direct", "q", "k")
		other, err := Open(t.Context(), Options{Topics: s.catalog(s.store), NewID: s.nextID, Logger: seed.Logger(t.Errorf)})
		s.must(err)
		ctx, stop := context.WithCancel(t.Context())
		var following sync.WaitGroup
		following.Go(func() { other.Follow(ctx) })
		defer following.Wait()
		defer stop()

		q, deleted, never := tellsUnbound(s, other, "q"), tellsUnbound(s, other, "deleted"), tellsUnbound(s, other, "never")
		expect := func(when, want string) {
			t.Helper()
			if got := fmt.Sprint(q(), deleted(), never()); got != want {
				t.Errorf("%s, the calls are %s, want %s", when, got, want)
			}
		}
		s.must(s.Unbind(ctx, second))
		expect("with one binding left", "0 0 1")
		s.must(s.Delete(ctx, "/", "x", false))
		expect("without the exchange", "1 0 1")
		gone, err := s.topics.Find("/", "deleted")
		s.must(err)
		s.must(s.topics.Delete(ctx, gone))
		expect("without the queue", "1 1 1")
	})
}

func TestAMirrorThatStartsAnewTellsThoseWhoWaitForAnUnbinding(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newStand(t, "q")
		b, losses := s.bind("amq.direct", "q", "k"), 0
		calls := tellsUnbound(s, s.Router, "q")
		q, err := s.topics.Find("/", "q")
		s.must(err)
		s.WatchBinding(q, b, func() { losses++ })
		var flood logstore.Txn
		for range 1 << 10 {
			flood.Do = append(flood.Do, s.restamp(versionKey))
		}
		for range 17 { // a watcher may be 1<<14 changes behind
			_, err := s.store.Commit(t.Context(), flood)
			s.must(err)
		}
		s.Refresh()
		if n := calls(); n != 1 || losses != 1 {
			t.Errorf("the functions were called %d and %d times", n, losses)
		}
	})
}

func TestAWatchTellsOnceOfTheLossOfItsOwnBinding(t *testing.T) {
	t.Parallel()
	s := newStand(t, "q")
	s.declare("x", Direct)
	q, err := s.topics.Find("/", "q")
	s.must(err)
	var lost []string
	watch := func(b Binding) (stop func()) { return s.WatchBinding(q, b, func() { lost = append(lost, b.Key) }) }
	rebound, stopped := s.bind("amq.direct", "q", "rebound"), s.bind("x", "q", "stopped")
	watch(rebound)
	watch(stopped)()
	watch(s.bind("x", "q", "deleted"))
	stop := watch(s.bind("amq.direct", "q", "kept"))
	watch(Binding{Namespace: "/", Source: "none", Destination: "q", Key: "never"})
	for range 2 {
		s.must(s.Unbind(t.Context(), rebound))
		s.must(s.Bind(t.Context(), rebound))
	}
	s.must(s.Delete(t.Context(), "/", "x", false))
	if stop(); fmt.Sprint(lost) != "[never rebound deleted]" || len(s.mirror.watches) > 0 {
		t.Errorf("%q are lost, and %d bindings are still watched", lost, len(s.mirror.watches))
	}
}
