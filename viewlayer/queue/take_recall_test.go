package queue

import (
	"errors"
	"testing"
	"time"
)

// patientNode starts a node whose recalls wait for their answers however busy the machine is.
func (w *worker) patientNode() *stand {
	w.after = func(d time.Duration) <-chan time.Time {
		if d == recallWait {
			d = time.Minute
		}
		return time.After(d)
	}
	return w.start("d")
}

func TestPurgeReachesWhatAnotherNodeHasPreclaimed(t *testing.T) {
	t.Parallel()
	w := newWorker(t)
	w.speedUp()
	if n, err := w.patientNode().v.Purge(t.Context(), "/", "q", ""); err != nil || n != backlog-w.held.offset-1 {
		t.Errorf("after message %d, %d were purged; error %v", w.held.offset, n, err)
	}
	w.ack()
	w.first.publish("q", "later")
	if g := w.receive(); g.body != "later" {
		t.Errorf("the worker gets %q after the purge", g.body)
	}
}

func TestAQueueIsNotEmptyWhileAnotherNodeHasPreclaimed(t *testing.T) {
	t.Parallel()
	w := newWorker(t)
	for w.speedUp(); w.held.offset+int64(w.waiting()) < backlog-1; w.receive() {
		w.ack()
	}
	if w.waiting() == 0 {
		t.Fatal("the last messages are not preclaimed")
	}
	if _, err := w.patientNode().v.Delete(t.Context(), "/", "q", "", false, true); !errors.As(err, new(*NotEmptyError)) {
		t.Errorf("if-empty returns %v", err)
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
