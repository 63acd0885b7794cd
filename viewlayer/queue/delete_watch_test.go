package queue

import (
	"sync/atomic"
	"testing"

	"github.com/polylog-broker/polylog/logstore/seed"
)

func TestWatchersHearOnceOfADeletionOnAnotherNode(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, "a", "b")
	a, b := c.nodes["a"], c.nodes["b"]
	a.check(a.tryDeclare("q"))
	q, err := b.v.Find("/", "q", "")
	b.check(err)
	var told, stopped atomic.Int64
	defer q.AfterDeleted(func() { told.Add(1) })()
	q.AfterDeleted(func() { stopped.Add(1) })()
	_, err = b.v.Sweep(t.Context()) // the view forgets a queue that is at rest
	b.check(err)
	_, err = a.v.Delete(t.Context(), "/", "q", "", false, false)
	a.check(err)
	seed.Await(t, "the watcher is told", func() bool { return told.Load() == 1 })
	q.AfterDeleted(func() { told.Add(1) })
	seed.Await(t, "a late watcher is told", func() bool { return told.Load() == 2 })
	if stopped.Load() != 0 || len(b.v.deletions.queues()) != 0 {
		t.Errorf("a stopped watcher was told %d times, and %v are still watched", stopped.Load(), b.v.deletions.queues())
	}
}
