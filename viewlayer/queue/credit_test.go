package queue

import "testing"

func TestCreditExcludesDealtMessagesThatTheNodeHasNotSeen(t *testing.T) {
	t.Parallel()
	d := newDealt(t)
	p, leader := d.dealRegistration("b", 10), d.first.find("q")
	var reports [][]Credit
	p.whileDealtTo(func() {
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
