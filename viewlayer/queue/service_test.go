package queue

import (
	"testing"

	"github.com/polylog-broker/polylog/logstore/seed"
)

// subscribe adds a consumer of queue "q" with arguments.
func (s *stand) subscribe(prefetch int, args ...any) (*Consumer, *sink) {
	s.t.Helper()
	to := newSink(prefetch)
	c, err := s.find("q").Consume(s.t.Context(), Subscription{Holder: s.holder("h"), Sink: to, Arguments: table(args...)})
	s.check(err)
	return c, to
}

// receives waits for the given deliveries and forgets them.
func (s *sink) receives(t *testing.T, bodies ...string) {
	t.Helper()
	s.await(t, "deliveries", func() bool { return len(s.got) >= len(bodies) })
	for i, g := range s.take() {
		if i >= len(bodies) || g.body != bodies[i] {
			t.Fatalf("delivery %d is %s, want %v", i, g.body, bodies)
		}
	}
}

func TestGetDoesNotOvertakeAConsumerWithCredit(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q")
	s.publish("q", "a", "b", "c")
	_, consumer := s.subscribe(1)
	consumer.receives(t, "a")
	consumer.settled(1) // nothing wakes the dispatcher
	s.expectAll("q", "c")
	consumer.receives(t, "b")
}

func TestConsumerRegainsItsPriorityOverOtherNodesWithItsCredit(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, "n1", "n2")
	a, b := c.nodes["n1"], c.nodes["n2"]
	a.declare("q")
	first, high := a.subscribe(1, "x-priority", 1)
	_, low := b.subscribe(0)
	for range 20 {
		b.publish("q", "x", "y")
		high.receives(t, "x")
		low.receives(t, "y")
		high.settled(1)
		first.Wake()
		seed.Await(t, "the mark to go", func() bool { return b.find("q").competitors().ready == 1 })
	}
}

func TestSuccessorOfALostSingleActiveConsumerGetsItsMessagesFirst(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, "n1", "n2", "n3")
	a, b := c.nodes["n1"], c.nodes["n2"]
	a.declare("q", "x-single-active-consumer", true)
	_, first := a.subscribe(1)
	_, second := b.subscribe(1, "x-consumer-timeout", 1000)
	_, third := b.subscribe(0)
	a.publish("q", "x", "y")
	first.receives(t, "x")
	b.check(c.nodes["n3"].v.Reap(t.Context(), c.dead(c.kill("n1"))))
	second.receives(t, "x")
	b.clock.Add(1000)
	_, err := b.v.Sweep(t.Context())
	b.check(err)
	third.receives(t, "x", "y")
}

func TestStaleActivationChangesNothing(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q", "x-single-active-consumer", true, "x-queue-type", "quorum")
	s.subscribe(0)
	q := s.find("q")
	counter, err := q.ticketCounter()
	s.check(err)
	_, first := q.activeAndNext()
	s.subscribe(0, "x-priority", 1)
	if err := q.activate(first, counter); !isOvertaken(err) {
		t.Errorf("a consumer that is no longer first was activated: %v", err)
	}
}
