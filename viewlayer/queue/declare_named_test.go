package queue

import (
	"testing"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/policy"
)

func TestServerNamedQueueTakesOneRoundAndObeysANewLimit(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, "a")
	lagging := c.order.Node()
	c.orderOf = func(string) logstore.Sequencer { return lagging }
	a, b := c.nodes["a"], c.start("b")
	declare := func(name string) error {
		_, err := b.v.Declare(t.Context(), Declaration{Namespace: "/", Name: name, ServerNamed: true, Exclusive: true, Owner: "client"})
		return err
	}
	// While b applies nothing, a declaration that began with a catch-up would never be proposed.
	lagging.Hold()
	declared := make(chan error, 1)
	go func() { declared <- declare("amq.gen-1") }()
	seed.Await(t, "the queue exists", func() bool { _, err := a.topics.Find("/", "amq.gen-1"); return err == nil })
	lagging.Release()
	a.check(<-declared)

	lagging.Hold()
	a.check(a.policies().SetLimit(t.Context(), policy.Holder{Name: "/"}, policy.MaxQueues, 1))
	proposed := c.order.Len()
	go func() { declared <- declare("amq.gen-2") }()
	seed.Await(t, "the queue is proposed", func() bool { return c.order.Len() > proposed })
	lagging.Release()
	if err := <-declared; !errtype.Is[*LimitError](err) {
		t.Errorf("a node that had not seen the limit answered %v", err)
	}
}
