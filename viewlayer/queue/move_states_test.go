package queue

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestAMovedQueueSendsItsParkedLetters(t *testing.T) {
	t.Parallel()
	s := withGroups(newStand(t))
	s.declare("q", lettersTo("dead", "x-dead-letter-strategy", "at-least-once", argMessageTTL, 1000, argExpires, 1000)...)
	s.publish("q", "parked")
	s.rejectAll("q")
	s.publish("q", "for the group")
	s.moveAt(1)
	e := s.v.NewExpirer()
	for range 3 {
		s.expireAfter(e, 10_000)
	}
	s.declare("dead")
	s.expireAfter(e, 10_000)
	s.expectAll("dead", "parked")
	s.expectWaiting(1, 0)
}

// requeueSingly takes n messages one at a time, and requeues each in a returned record of its own.
func (s *stand) requeueSingly(n int) {
	s.t.Helper()
	h := s.holder("hanging worker")
	var leases []Lease
	for range n {
		leases = append(leases, s.get("q", h).lease)
	}
	for _, l := range leases {
		s.check(h.Requeue(s.t.Context(), []Lease{l}, Nacked))
	}
}

func TestAnyNumberOfRequeuedMessagesGoesToTheGroup(t *testing.T) {
	t.Parallel()
	const requeuedAt = handedOverMax + 250
	c := newCrowd(t, "n1", "n2")
	a, b := withGroups(c.nodes["n1"]), c.nodes["n2"]
	a.declare("q")
	a.produce("q", 0, slices.Repeat([]string{"m"}, requeuedAt+2)...)
	b.settleNext("q")
	b.requeueSingly(requeuedAt)
	c.passed(a.stand)
	if n := len(a.indexRecords()); n != requeuedAt {
		t.Fatalf("the index has %d records", n)
	}
	done, err := a.find("q").MoveToGroup(t.Context(), Move{Group: "g", DryRun: true, Timeout: time.Minute})
	if err != nil || done.Partitions[0].Offset != 1 || done.Unsettled.String() != "" {
		t.Fatalf("the dry run says %+v, %v", done, err)
	}
	a.moveAt(1)
	if left := a.indexRecords(); len(left) > 0 {
		t.Errorf("%d index records are left", len(left))
	}
	a.moveBack()
	c.passed(b)
	if n := len(b.drained("q")); n != requeuedAt+1 {
		t.Errorf("%d messages come back, want %d", n, requeuedAt+1)
	}
}

func TestMergedRecordsKeepTheOrderAndTheCounters(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q")
	s.publish("q", "0", "1", "2", "3", "4")
	s.requeueSingly(4)
	s.requeueSingly(2)
	s.check(s.find("q").mergeRequeued(t.Context()))
	if n := len(s.indexRecords()); n != 1 || s.ready("q") != 5 {
		t.Fatalf("the index has %d records, and %d messages are ready", n, s.ready("q"))
	}
	h := s.holder("h")
	for offset, acquired := range []uint32{2, 2, 1, 1, 0} {
		if g := s.get("q", h); g.offset != int64(offset) || g.acquired != acquired {
			t.Errorf("message %d is %+v", offset, g)
		}
	}
}

// expectWarning expects a dry run and the move itself to give one warning.
func (s movingStand) expectWarning(direction func(*Queue, context.Context, Move) (Moved, error), words string) {
	s.t.Helper()
	for _, dry := range []bool{true, false} {
		done, err := direction(s.find("q"), s.t.Context(), Move{Group: "g", DryRun: dry, Timeout: 2 * time.Minute})
		if err != nil || len(done.Warnings) != 1 || !strings.Contains(done.Warnings[0], words) {
			s.t.Fatalf("the move (dry: %v) warns %q, %v; want %q", dry, done.Warnings, err, words)
		}
	}
}

func TestRequeuedMessagesAreRedeliveredAfterTheWayBack(t *testing.T) {
	t.Parallel()
	for _, node := range []string{"n1", "n2"} {
		c := newCrowd(t, "n1", "n2")
		a, b := withGroups(c.nodes["n1"]), c.nodes[node]
		a.declare("q")
		a.publish("q", "read by the group", "requeued", "new")
		b.requeueSingly(2)
		a.expectWarning((*Queue).MoveToGroup, "were delivered before")
		a.commitOffset(1)
		a.moveBack()
		h := b.holder("h")
		if again, fresh := b.body("q", h, "requeued"), b.body("q", h, "new"); !again.redelivered || fresh.redelivered {
			t.Errorf("%s delivers %+v and %+v", node, again, fresh)
		}
		c.passed(b)
		if n := b.store.Count(redeliveryMarkPrefix); n > 0 {
			t.Errorf("%d marks are left", n)
		}
	}
}

func TestAMoveSaysWherePrioritiesDoNotHold(t *testing.T) {
	t.Parallel()
	s := withGroups(newStand(t))
	publishBoth := func() {
		s.check(s.publishWithPriority(s.find("q").Topic(), 1, "routine"))
		s.check(s.publishWithPriority(s.find("q").Topic(), 2, "urgent"))
	}
	s.declare("q", "x-max-priority", 2)
	s.expectWarning((*Queue).MoveToGroup, "priorities have no effect")
	publishBoth()
	s.moveBack()
	s.expectAll("q", "urgent", "routine")

	s = withGroups(newStand(t))
	s.declare("q", argType, "quorum")
	s.moveAt(0)
	publishBoth()
	s.expectWarning((*Queue).MoveFromGroup, "keep their place")
	s.expectAll("q", "routine", "urgent")
}
