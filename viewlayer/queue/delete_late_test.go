package queue

import "testing"

func TestARequeueThatADeletionOvertakesLeavesNoIndexRecord(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q")
	s.publish("q", "job")
	h := s.holder("worker")
	lease, q := s.get("q", h).lease, s.find("q")
	e, err := h.plan(t.Context(), touch([]Lease{lease}), &settlement{requeue: true, why: ConnectionLost})
	s.check(err)
	res, err := s.v.commit(t.Context(), e.txn)
	s.check(err)
	s.v.dismiss(q.Topic())
	e.done(&res)
	_, err = s.v.Sweep(t.Context())
	s.check(err)
	if left := s.indexRecords(); len(left) > 0 {
		t.Errorf("the index has %+v", left)
	}
}
