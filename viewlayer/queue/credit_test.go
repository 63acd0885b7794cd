package queue

import "testing"

func TestCreditExcludesAssignedMessagesThatTheNodeHasNotSeen(t *testing.T) {
	t.Parallel()
	d := newAssigned(t)
	p, leader := d.onAppendRegistration("b", 10), d.first.find("q")
	var reports [][]Credit
	p.whileAssignedTo(func() {
		d.send(3)
		reports = append(reports, p.c.q.localCredit())
	})
	p.expect(0, 3)
	delivered, err := p.node.v.Credit(t.Context(), leader.Topic().ID)
	p.node.check(err)
	for _, credit := range append(reports, delivered) {
		if n := leader.Unspent(credit); n != 7 {
			t.Errorf("%+v leaves a credit of %d", credit, n)
		}
	}
}
