package queue

import "testing"

// requeueBesideWaitingClaim has a worker requeue message 0 while message 2 is assigned to it and waits
// for credit. An AMQP 1.0 session does that, because it withholds credit during a requeue. A worker
// on another node has messages 1 and 3. It returns the next delivery and the queue depth.
func requeueBesideWaitingClaim(t *testing.T, otherLeaves bool, args ...any) (next got, requeued int64) {
	d := assignedOn(newCrowd(t).dispatchOnAppend().without(preclaimFor), args...)
	p, other := d.onAppendRegistration("b", 10), d.onAppendRegistration("c", 2)
	p.awaitRequest()
	d.send(2)
	first := p.expect(0, 1)[0]
	other.expect(1, 2)
	other.whileAssignedTo(func() {
		p.whileAssignedTo(func() {
			d.send(2)
			p.Reserve(9)
			p.node.check(p.node.v.awaitLatest(t.Context()))
			if n := p.c.q.handOverAssigned(); n != 1 {
				t.Fatalf("%d messages wait for credit", n)
			}
		})
	})
	other.expect(3, 4)
	if otherLeaves {
		other.node.check(other.c.Cancel(t.Context()))
		d.passed(p.node)
	}
	p.whileBusy(func() {
		p.node.check(p.h.Requeue(t.Context(), []Lease{first.lease}, Nacked))
		p.node.check(p.c.q.requeueRevoked(t.Context()))
	})
	requeued = p.node.ready("q")
	p.settled(1)
	p.c.Wake()
	return p.receive(1)[0], requeued
}

// If message 2 returned to the queue, the other worker could receive it after message 3.
func TestARequeueKeepsAWaitingAssignedClaim(t *testing.T) {
	t.Parallel()
	delayed := []any{argType, "quorum", "x-delayed-retry-type", "all", "x-delayed-retry-min", 3_600_000}
	for want, args := range [][]any{0: delayed, 1: nil} {
		next, requeued := requeueBesideWaitingClaim(t, false, args...)
		if requeued != int64(want) {
			t.Errorf("with %v, %d messages are ready, want %d", args, requeued, want)
		}
		expectDelivery(t, next, 2, 0)
	}
}

func TestALoneWorkersRequeueComesBeforeAWaitingAssignedClaim(t *testing.T) {
	t.Parallel()
	next, _ := requeueBesideWaitingClaim(t, true)
	expectDelivery(t, next, 0, 1)
}
