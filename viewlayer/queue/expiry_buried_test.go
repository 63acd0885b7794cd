package queue

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// buriedAfter advances the clock and makes one pass.
func (s *stand) buriedAfter(e *BuriedExpirer, d time.Duration) {
	s.t.Helper()
	s.clock.Add(d.Milliseconds())
	_, err := e.Round(s.t.Context())
	s.check(err)
}

// expectBodies takes all ready messages of a queue.
func (s *stand) expectBodies(queue string, want ...string) {
	s.t.Helper()
	var bodies []string
	h := s.holder("rest")
	for g, ok := s.tryGet(queue, h); ok; g, ok = s.tryGet(queue, h) {
		if bodies = append(bodies, g.body); g.redelivered {
			s.t.Errorf("%s is flagged as redelivered", g.body)
		}
	}
	if !slices.Equal(bodies, want) {
		s.t.Fatalf("queue %s has %v, want %v", queue, bodies, want)
	}
}

func TestBuriedMessagesAreDeadLetteredOnceAndTheOthersKeepTheirOrder(t *testing.T) {
	t.Parallel()
	s, r := newStand(t), seed.Rand(t)
	s.declare("dead")
	s.declare("q", "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead")
	s.publishExpiring("q", 0, "held/1000", "head")
	s.get("q", s.holder("h"))
	byTTL := map[string][]string{"": {"head"}}
	for batch := range 10 {
		var bodies []string
		for i := range takeMax / 2 {
			ttl := []string{"", "/1000", "/600000"}[r.IntN(3)]
			bodies = append(bodies, fmt.Sprint(batch, "-", i, ttl))
			byTTL[ttl] = append(byTTL[ttl], bodies[i])
		}
		s.publishExpiring("q", 0, bodies...)
	}
	e, left := s.v.NewBuriedExpirer(time.Minute), len(byTTL[""])+len(byTTL["/600000"])
	s.buriedAfter(e, 0)
	s.buriedAfter(e, 11*time.Second)
	s.expectStored("q", int64(1+left))
	if n := s.ready("q"); n != int64(left) {
		t.Errorf("%d messages are ready, want %d", n, left)
	}
	s.buriedAfter(e, 10*time.Minute)
	s.expectStored("q", int64(1+len(byTTL[""])))
	s.expectBodies("q", byTTL[""]...)
	s.expectBodies("dead", slices.Concat(byTTL["/1000"], byTTL["/600000"])...)
}

func TestAnotherNodeDoesNotDeliverABuriedMessageThatItHasReadAhead(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, "n1", "n2")
	a, b := c.nodes["n1"], c.nodes["n2"]
	a.declare("q")
	a.publishExpiring("q", 0, "first", "head", "buried/1000", "last")
	c.passed(b)
	b.body("q", b.holder("h"), "first")
	c.ends["n2"]() // it sees the moved cursor before it has read the index
	c.passed(a)
	a.buriedAfter(a.v.NewBuriedExpirer(time.Minute), 11*time.Second)
	a.clock.Add(-11_000) // the other node's clock is behind
	c.passed(b)
	h := b.holder("h")
	b.body("q", h, "head")
	b.body("q", h, "last")
}

func TestABacklogIsReadOnceAndAFailingPassIsReported(t *testing.T) {
	t.Parallel()
	var isUnreadable atomic.Bool
	fs := vfs.NewFault(vfs.NewMem(), func(op vfs.Op) error {
		if isUnreadable.Load() && op.Kind == vfs.OpRead {
			return errors.New("the disk is broken")
		}
		return nil
	})
	s := newStandOn(t, logstore.Options{FS: fs})
	s.declare("q")
	s.publishExpiring("q", 0, "head", "buried/600000")
	e := s.v.NewBuriedExpirer(time.Minute)
	s.buriedAfter(e, 0)
	isUnreadable.Store(true)
	s.buriedAfter(e, time.Minute)
	for _, isOverdue := range []bool{false, true} {
		s.clock.Add(600_000)
		if _, err := e.Round(t.Context()); err == nil || !strings.Contains(err.Error(), "queue 'q'") || (e.Overdue() != nil) != isOverdue {
			t.Fatalf("the pass ends with %v, and reports %v", err, e.Overdue())
		}
	}
	isUnreadable.Store(false)
	s.buriedAfter(e, 0)
	s.check(e.Overdue())
	s.expectStored("q", 1)
}

func TestASlowPassIsReportedWhileItRuns(t *testing.T) {
	t.Parallel()
	var onRead atomic.Pointer[func()]
	s := newStandOn(t, logstore.Options{FS: vfs.NewFault(vfs.NewMem(), func(op vfs.Op) error {
		if f := onRead.Load(); f != nil && op.Kind == vfs.OpRead {
			(*f)()
		}
		return nil
	})})
	s.declare("q")
	s.publishExpiring("q", 0, "head", "buried/600000")
	e := s.v.NewBuriedExpirer(time.Minute)
	var isReported atomic.Bool
	onRead.Store(new(func() {
		s.clock.Add(30_000)
		isReported.Store(e.Overdue() != nil)
	}))
	s.buriedAfter(e, 0)
	if !isReported.Load() || e.Overdue() != nil {
		t.Errorf("a slow pass is reported: %v, and afterwards: %v", isReported.Load(), e.Overdue())
	}
}
