package queue

import (
	"context"
	"slices"
	"strconv"
	"testing"

	"github.com/polylog-broker/polylog/viewlayer/message"
)

// addIdle adds a consumer of queue "q" whose sink has no credit until expectDrain gives it some.
func (s *stand) addIdle(args ...any) (*Consumer, *sink) {
	s.t.Helper()
	to := newSink(1)
	to.out = 1
	c, err := s.find("q").Consume(s.t.Context(), Subscription{Holder: s.holder("h"), Sink: to, Arguments: table(args...)})
	s.check(err)
	s.t.Cleanup(func() { _ = c.Cancel(context.Background()) })
	return c, to
}

// expectDrain gives a sink credit without waking its consumer, drains, and takes the rest back.
func (s *stand) expectDrain(c *Consumer, to *sink, credit int, want ...string) {
	s.t.Helper()
	to.settled(credit)
	s.check(c.Drain(s.t.Context()))
	var got []string
	for _, g := range to.take() {
		got = append(got, g.body)
	}
	if to.settled(len(got) - credit); !slices.Equal(got, want) {
		s.t.Fatalf("a drain with credit %d brought %.20q, want %.20q", credit, got, want)
	}
}

func TestDrainBringsWhatIsReady(t *testing.T) {
	t.Parallel()
	for kind, args := range map[string][]any{"classic": nil, "stream": {argStreamOffset, "first"}} {
		t.Run(kind, func(t *testing.T) {
			s := newStand(t)
			s.declare("q", argType, kind)
			c, to := s.addIdle(args...)
			s.expectDrain(c, to, 5)
			bodies := countUp(3 * takeMax)
			s.publish("q", bodies...)
			s.expectDrain(c, to, 2, bodies[:2]...)
			s.expectDrain(c, to, len(bodies), bodies[2:]...)
		})
	}
}

func TestDrainLeavesMessagesToTheActiveConsumer(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q", "x-single-active-consumer", true)
	first, toFirst := s.addIdle()
	second, toSecond := s.addIdle()
	s.publish("q", "a")
	s.expectDrain(second, toSecond, 1)
	s.expectDrain(first, toFirst, 1, "a")
}

func TestDrainLeavesMessagesToAHigherPriorityWithCredit(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q")
	low, toLow := s.addIdle()
	high, toHigh := s.addIdle(argConsumerPriority, 1)
	s.publish("q", "a", "b")
	s.expectDrain(low, toLow, 1, "a")
	// A dispatch that is under way could find no credit at high, and then the next drain's at low.
	s.check(high.q.taking.lock(t.Context(), s.v))
	toHigh.settled(2)
	high.q.taking.unlock()
	high.Wake()
	s.expectDrain(low, toLow, 1)
}

func TestDrainIncludesPreclaimedMessages(t *testing.T) {
	t.Parallel()
	w := newWorker(t)
	w.speedUp()
	var want []string
	for offset := w.held.offset + 1; offset < backlog; offset++ {
		want = append(want, strconv.FormatInt(offset, 10))
	}
	w.node.expectDrain(w.c, w.to, backlog, want...)
}

func TestDrainDoesNotWaitForAnotherNodesTurn(t *testing.T) {
	t.Parallel()
	w := newWorkers(t)
	w.nodes["c"].addIdle()
	c, to := w.nodes["b"].addIdle()
	w.burst(3)
	w.nodes["b"].expectDrain(c, to, 5, "0", "1", "2")
}

func TestBrowserSeesReadyMessagesAndTakesNone(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q")
	bodies := countUp(2 * browseMax)
	s.publish("q", bodies...)
	s.get("q", s.holder("h"))
	to := newSink(1)
	to.out = 1
	c, err := s.find("q").Browse(t.Context(), to)
	s.check(err)
	s.expectDrain(c, to, 3, bodies[1:4]...)
	s.expectDrain(c, to, len(bodies), bodies[4:]...)
	s.publish("q", "later")
	s.expectDrain(c, to, 3, "later")
	if ready, consumers := s.ready("q"), s.find("q").Consumers(); ready != int64(len(bodies)) || consumers != 0 {
		t.Errorf("the queue has %d ready messages and %d consumers", ready, consumers)
	}
	s.check(c.Cancel(t.Context()))
}

func TestAnnotationsReachTheDeadLetterButNotItsHistory(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("dead")
	s.declare("q", lettersTo("dead")...)
	s.publish("q", "annotated", "plain")
	h := s.holder("h")
	annotations := table("x-why", "no stock", "x-last-death-queue", "forged", "CC", "elsewhere")
	s.check(h.DiscardWith(t.Context(), []Lease{s.get("q", h).lease}, annotations))
	s.rejectAll("q")
	var got []string
	s.check(s.find("dead").Peek(t.Context(), Position{Partition: AllPartitions}, func(d *Delivery) bool {
		for it := d.Record.Headers(); it.Next(); {
			if _, ok := annotations.Get(string(it.Header().Key)); ok {
				got = append(got, string(it.Header().Value))
			}
		}
		return true
	}))
	if want := []string{"no stock", "q", "q"}; !slices.Equal(got, want) {
		t.Errorf("the letters have the headers %q beside %s, want %q", got, message.HeaderDeath, want)
	}
}
