package queue

import (
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestEveryNodeServesWhatAnAdoptionCarriesOver(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, "n1", "n2", "n3")
	worker, declarer, other := c.nodes["n1"], c.nodes["n2"], c.nodes["n3"]
	tp := worker.createAs(topic.ImplicitKafka, "q", 1)
	worker.publish("q", "skipped", "accepted", "held", "waiting")
	txn, err := worker.v.shares.begin(tp, "q", []int64{1})
	worker.check(err)
	_, err = worker.store.Commit(t.Context(), txn)
	worker.check(err)
	share, err := worker.v.shares.takenBy(tp, "q")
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
	other.check(other.v.catchUp(t.Context()))
	declarer.body("q", declarer.holder("h"), "skipped")
	other.check(other.v.catchUp(t.Context()))
	other.body("q", other.holder("h"), "held")
	other.body("q", other.holder("h"), "waiting")
	if g, ok := other.tryGet("q", other.holder("h")); ok {
		t.Errorf("got %+v too", g)
	}
}

func TestAShareStaysClosedOnlyWhileAnAdoptionMayBeUnderWay(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	tp := s.createAs(topic.ImplicitKafka, "q", 1)
	txn, err := s.v.shares.begin(tp, "q", []int64{0})
	s.check(err)
	s.commitOps(txn.Do...)
	share := s.v.shares.namesake(tp)
	s.check(s.v.shares.planAdoption(t.Context(), tp, share, new(carry), new(logstore.Txn))) // and the node dies
	if !s.v.shares.isClosed(share) {
		t.Error("the share is open although its progress has been read")
	}
	if s.clock.Add(shareClosingFor.Milliseconds()); s.v.shares.isClosed(share) {
		t.Error("the share stays closed")
	}
}
