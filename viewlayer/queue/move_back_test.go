package queue

import "testing"

// The second node does not follow the first, so it sees the topic only before and after the moves.
func TestANodeThatMissedAMoveAndItsWayBackReadsFromTheNewCursor(t *testing.T) {
	t.Parallel()
	a := withGroups(newStand(t))
	a.declare("q", "x-ack-policy", "retain")
	a.publish("q", "0", "1", "2")
	b := &stand{t: t, store: a.store}
	b.topics, b.v = b.open("n2")
	b.expectDrained("q", "0", "1", "2")
	for range 2 { // only the second round finds the node at the end of the partition
		a.moveAt(3)
		a.commitOffset(1)
		a.moveBack()
		b.expectDrained("q", "1", "2")
	}
}
