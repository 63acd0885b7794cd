package queue

import "testing"

func TestASettlementThatADeletionOvertakesLeavesNoIndexRecord(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		how     settlement
		settled int
	}{
		"a requeue":           {settlement{requeue: true, why: ConnectionLost}, 2},
		"a requeue of a part": {settlement{requeue: true, why: ConnectionLost}, 1},
		"an ack of a part":    {settlement{}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStand(t)
			s.declare("q")
			s.publish("q", "a", "b")
			h, q := s.holder("worker"), s.find("q")
			var leases []Lease
			for _, g := range s.takeSome("q", h, 2)[:c.settled] {
				leases = append(leases, g.lease)
			}
			e, err := h.plan(t.Context(), touch(leases), &c.how)
			s.check(err)
			res, err := h.w.commit(t.Context(), s.v, e.txn)
			s.check(err)
			s.v.dismiss(q.t.ID, anyGeneration)
			e.done(&res)
			_, err = s.v.Sweep(t.Context())
			s.check(err)
			if left := s.indexRecords(); len(left) > 0 {
				t.Errorf("the index has %+v", left)
			}
		})
	}
}
