package queue

import (
	"context"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// sweepUntilReady sweeps until a queue has n messages ready.
func (s *stand) sweepUntilReady(queue string, n int64) {
	s.t.Helper()
	seed.Await(s.t, "the sweep to requeue", func() bool {
		_, err := s.v.Sweep(context.Background())
		s.check(err)
		return s.ready(queue) == n
	})
}

// A take reaches a node that has lost its majority, after the channel has closed. Neither that
// take nor the channel's earlier delivery can be requeued at that moment.
func TestATakeForAClosedHolderComesBackWithTheMajority(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, "n1")
	a := c.nodes["n1"]
	a.declare("q")
	a.publish("q", "delivered", "undelivered")
	h := a.holder("h")
	a.get("q", h)

	proposed := c.order.Len()
	c.order.Hold()
	taken := make(chan error, 1)
	go func() {
		_, _, err := a.find("q").Get(t.Context(), h, false, func(*Delivery) { t.Error("a closed holder got a message") })
		taken <- err
	}()
	seed.Await(t, "the take is proposed", func() bool { return c.order.Len() > proposed })
	c.order.Cut()
	if err := h.Close(t.Context(), ConnectionLost); !is[*logstore.UnavailableError](err) {
		t.Fatalf("closing without a majority: %v", err)
	}
	c.order.Release()
	a.check(<-taken)
	c.order.Mend()

	a.sweepUntilReady("q", 2)
	next := a.holder("next")
	first, second := a.body("q", next, "delivered"), a.body("q", next, "undelivered")
	if !first.redelivered || second.redelivered {
		t.Errorf("got %+v and %+v; only the first was delivered before", first, second)
	}
	a.check(next.Settle(t.Context(), []Lease{first.lease, second.lease}))
	c.leftNothing("q")
}

func TestTheSweepRequeuesAClaimThatNoHolderKnows(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, "n1", "n2")
	a, b := c.nodes["n1"], c.nodes["n2"]
	a.declare("q")
	a.publish("q", "held here", "held there", "nacked", "orphan")
	here, there, h, to := a.holder("h"), b.holder("h"), a.holder("h"), newSink(2)
	heldHere := a.get("q", here)
	c.passed(b)
	heldThere := b.get("q", there)
	consumer := a.consume("q", h, to, false)
	to.await(t, "both messages", func() bool { return len(to.got) == 2 })
	nacked := to.take()[0]
	a.check(consumer.Cancel(t.Context()))

	// The nack replaces the claim of both messages by a narrower one, and its caller stops waiting.
	ctx, cancel := context.WithCancel(t.Context())
	proposed := c.order.Len()
	c.order.Hold()
	done := make(chan error, 1)
	go func() { done <- h.Requeue(ctx, []Lease{nacked.lease}, Nacked) }()
	seed.Await(t, "the nack is proposed", func() bool { return c.order.Len() > proposed })
	cancel()
	if err := <-done; !is[*logstore.UnknownOutcomeError](err) {
		t.Fatal(err)
	}
	c.order.Mend()
	a.check(h.Close(t.Context(), ConnectionLost))

	a.sweepUntilReady("q", 2)
	if out := a.find("q").out.Load(); out != 1 {
		t.Errorf("the node counts %d unacknowledged messages, want 1", out)
	}
	for _, body := range []string{"nacked", "orphan"} {
		g := a.body("q", here, body)
		if !g.redelivered {
			t.Errorf("%+v is not marked", g)
		}
		a.check(here.Settle(t.Context(), []Lease{g.lease}))
	}
	a.check(here.Settle(t.Context(), []Lease{heldHere.lease}))
	b.check(there.Settle(t.Context(), []Lease{heldThere.lease}))
	c.leftNothing("q")
}
