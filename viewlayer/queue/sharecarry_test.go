package queue

import (
	"testing"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestEveryNodeServesWhatAnAdoptionCarriesOver(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, "n1", "n2", "n3")
	worker, declarer, other := c.nodes["n1"], c.nodes["n2"], c.nodes["n3"]
	tp := worker.createAs(topic.ImplicitKafka, "q", 1)
	worker.publish("q", "skipped", "accepted", "held", "waiting")
	txn, err := worker.v.beginShare(tp, "q", []int64{1})
	worker.check(err)
	_, err = worker.store.Commit(t.Context(), txn)
	worker.check(err)
	share, err := worker.v.takenBy(tp, "q")
	worker.check(err)
	q, err := worker.v.queue(share)
	worker.check(err)
	member := worker.holder("member")
	var leases []Lease
	for range 2 {
		_, _, err = q.Get(t.Context(), member, false, func(d *Delivery) { leases = append(leases, d.Lease) })
		worker.check(err)
	}
	worker.check(member.Settle(t.Context(), leases[:1]))
	declarer.declare("q")
	c.passed(other)
	other.check(other.v.comeUp(t.Context()))
	declarer.body("q", declarer.holder("h"), "skipped")
	other.check(other.v.comeUp(t.Context()))
	other.body("q", other.holder("h"), "held")
	other.body("q", other.holder("h"), "waiting")
	if g, ok := other.tryGet("q", other.holder("h")); ok {
		t.Errorf("got %+v too", g)
	}
}
