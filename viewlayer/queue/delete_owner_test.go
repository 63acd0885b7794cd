package queue

import (
	"slices"
	"testing"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestAnExclusiveQueueEndsWithItsConsumerInOneTransaction(t *testing.T) {
	t.Parallel()
	d, p := newReplies(t)
	d.send(2)
	p.expect(0, 2)
	p.whileBusy(func() {}) // the delivery is complete
	n, q, ctx := p.node, p.c.q, t.Context()
	n.v.OwnerLeaving(d.owner)
	n.check(p.c.Cancel(ctx))
	if q.Consumers() != 1 || n.v.autoAcks.count() != 2 {
		t.Error("the cancellation has committed something")
	}
	n.check(n.v.OwnerGone(ctx, d.owner))
	want := []topic.EndCount{{Reason: topic.EndAcknowledged, Outcome: topic.Handled, Messages: 2}}
	if ends := q.t.Ends(); q.Consumers() != 0 || !slices.Equal(ends, want) {
		t.Errorf("the deletion leaves %d consumers, and the ends %v", q.Consumers(), ends)
	}
	n.check(p.c.finishTakes(ctx, false)) // as after autoAckDelay
	if left := n.indexRecords(); len(left) > 0 || q.isRegistered(p.c.reg.key) {
		t.Errorf("the consumer's registration is left, or the claims %+v", left)
	}
}
