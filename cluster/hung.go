package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/polylog-broker/polylog/cluster/internal/natsd"
)

// Neither our heartbeats nor Raft's touch the disk, so a node with a hung disk would keep its
// clients, partitions and Raft leadership. Such a node therefore raises a fault and leaves the
// cluster.

// watchForHungDisk fails the Peer if its disk hangs and shouldLeave agrees.
func (n *Node) watchForHungDisk() {
	b := n.p.b
	n.every(beatEvery, func() {
		if !b.disk.Hangs() || !n.situation(time.Now()).shouldLeave(b.disk.Waited()) || b.hung.Swap(true) {
			return
		}
		waited := b.disk.Waited().Round(time.Second)
		n.sendHeartbeat()
		time.Sleep(beatEvery) // the fault stops the server, which must first send that heartbeat
		b.fail(fmt.Sprintf("its disk has not answered for %v", waited))
		b.resign()
	})
}

// leavingTimeout is the shortened expiry timeout for a node that has announced that it is leaving.
const leavingTimeout = 4 * beatEvery

// hasWaited reports whether the member has been waiting for its disk for at least limit. A limit of
// 0 or less disables the check.
func (p peerState) hasWaited(limit time.Duration) bool { return limit > 0 && p.beat.DiskWait >= limit }

// hungWarnings returns a warning for each member with a hung disk, whether or not it has left.
func (s situation) hungWarnings() (warnings []string) {
	for _, p := range s.peers {
		switch b := p.beat; {
		case b.Leaves:
			warnings = append(warnings, fmt.Sprintf("node '%s' has left, because its disk hangs; "+
				"it returns when the disk answers", p.Name))
		case p.isHeard() && p.hasWaited(s.diskTimeout):
			warnings = append(warnings, fmt.Sprintf("the disk of node '%s' has not answered for %v",
				p.Name, b.DiskWait.Round(time.Second)))
		}
	}
	return warnings
}

// shouldLeave reports whether this node should leave because of its hung disk. The node stays if
// the other disks hang too, as when they share a device: its clients would find no better node.
func (s situation) shouldLeave(waited time.Duration) bool {
	sound, hanging := 0, 0
	for _, p := range s.peers {
		switch {
		case p.Name == s.self.Node || !p.isHeard():
		case p.hasWaited(s.diskTimeout / 2):
			hanging++
		default:
			sound++
		}
	}
	if s.isMajority(sound) || s.isExternal && sound > 0 {
		return true
	}
	// Heartbeats may be missing only because the embedded server is blocked on the disk.
	return hanging == 0 && waited >= 2*s.diskTimeout
}

// resign asynchronously steps down from all Raft groups. Persisting that blocks on the hung disk,
// which stops the group's heartbeats and so triggers an election.
func (b *natsServer) resign() {
	if b.srv == nil {
		return
	}
	for _, group := range natsd.RaftGroups(b.srv) {
		go func() {
			group.StepDown() // fails harmlessly on a follower
			group.SetObserver(true)
		}()
	}
}

// awaitDisk waits until the disk responds again or ctx ends.
func (b *natsServer) awaitDisk(ctx context.Context) error {
	for b.disk.Hangs() {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(retryPause):
		}
	}
	return nil
}
