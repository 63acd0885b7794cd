package cluster

import (
	"context"
	"fmt"
	"time"
)

// Heartbeats need no disk, neither ours nor Raft's. So a node whose disk hangs would keep its
// clients, its partitions and the lead of the order. It takes itself out instead, as after a fault.

// watchForHungDisk ends the Peer with a fault when the cluster is better off without this node.
func (n *Node) watchForHungDisk() {
	b := n.p.b
	n.every(beatEvery, func() {
		if !b.disk.Hangs() || !n.shouldLeave(b.disk.Waited(), time.Now()) || b.hung.Swap(true) {
			return
		}
		waited := b.disk.Waited().Round(time.Second)
		n.say()
		time.Sleep(beatEvery) // the fault stops the server, which must first send that heartbeat
		b.fail(fmt.Sprintf("its disk has not answered for %v", waited))
		b.resign()
	})
}

// leavingPatience is how long a node that has said that it leaves may be silent.
const leavingPatience = 4 * beatEvery

// patience returns after how much silence a member is declared gone. The view's lock is held.
func (n *Node) patience(m Member) time.Duration {
	if b := n.view.beats[m.Name]; b.Leaves && b.Epoch == m.Epoch {
		return min(leavingPatience, n.o.GoneAfter)
	}
	return n.o.GoneAfter
}

// awaitsSuccessor reports whether writes should wait for the election that a leaving node may have
// caused. That election begins only after the disk timeout, which has used up most of stuckAfter. A
// node that refuses writes already goes on doing so.
func (n *Node) awaitsSuccessor(now time.Time) bool {
	n.view.mu.Lock()
	defer n.view.mu.Unlock()
	return n.order.unavailable.Load() == nil && now.Sub(n.view.resigned) < stuckAfter
}

// hungWarnings tells of the members whose disks hang, whether they have left or stay.
func (n *Node) hungWarnings(now time.Time) (warnings []string) {
	v := &n.view
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, m := range v.members {
		switch b := v.beats[m.Name]; {
		case b.Leaves:
			warnings = append(warnings, fmt.Sprintf("node '%s' has left, because its disk hangs; "+
				"it returns when the disk answers", m.Name))
		case n.o.DiskTimeout > 0 && b.DiskWait >= n.o.DiskTimeout && v.silence(m.Name, now) < quietAfter:
			warnings = append(warnings, fmt.Sprintf("the disk of node '%s' has not answered for %v",
				m.Name, b.DiskWait.Round(time.Second)))
		}
	}
	return warnings
}

// shouldLeave decides for a node whose disk has hung for the limit. The node stays if the other
// disks hang too, as when they share a device: its clients would find no better node.
func (n *Node) shouldLeave(waited time.Duration, now time.Time) bool {
	v := &n.view
	v.mu.Lock()
	defer v.mu.Unlock()
	sound, hanging := 0, 0
	for _, m := range v.members {
		switch {
		case m.Name == v.self || v.silence(m.Name, now) >= quietAfter:
		case v.beats[m.Name].DiskWait >= n.o.DiskTimeout/2:
			hanging++
		default:
			sound++
		}
	}
	if 2*sound > len(v.members) || len(n.o.External) > 0 && sound > 0 {
		return true
	}
	// The others may be unheard only because the embedded server waits for the disk.
	return hanging == 0 && waited >= 2*n.o.DiskTimeout
}

// resign makes the embedded server give up the lead of all its Raft groups, and does not wait.
// A group's heartbeats end as soon as it tries to write that down, and the others elect a leader.
func (b *broker) resign() {
	if b.srv == nil {
		return
	}
	for _, group := range raftGroups(b.srv) {
		go func() {
			group.StepDown() // it may not lead
			group.SetObserver(true)
		}()
	}
}

// awaitDisk returns when the disk answers again, or ctx ends.
func (b *broker) awaitDisk(ctx context.Context) error {
	for b.disk.Hangs() {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(retryPause):
		}
	}
	return nil
}
