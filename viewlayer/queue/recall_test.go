package queue

import "testing"

func TestPurgeReachesWhatAnotherNodeHasPreclaimed(t *testing.T) {
	t.Parallel()
	w := newWorker(t)
	w.speedUp()
	if n, err := w.first.v.Purge(t.Context(), "/", "q", ""); err != nil || n != backlog-w.held.offset-1 {
		t.Errorf("after message %d, %d were purged; error %v", w.held.offset, n, err)
	}
	w.ack()
	w.first.publish("q", "later")
	if g := w.receive(); g.body != "later" {
		t.Errorf("the worker gets %q after the purge", g.body)
	}
}

func TestPurgeGoesOnWithoutADeadNode(t *testing.T) {
	t.Parallel()
	w := newWorker(t)
	w.speedUp()
	claimed := w.held.offset + 1 + int64(w.waiting())
	w.kill("b")
	if n, err := w.first.v.Purge(t.Context(), "/", "q", ""); err != nil || n == 0 || n > backlog-claimed {
		t.Errorf("%d were claimed, and %d purged; error %v", claimed, n, err)
	}
	if n := w.first.store.Count(recallPrefix); n > 0 {
		t.Errorf("%d recalls are left", n)
	}
}
