package cluster

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"
)

// A Raft follower fsyncs each entry separately. If its disk is slower than the majority's, its
// replica falls behind for as long as the load lasts, however short the fsyncs are. The node then
// bypasses its replica and reads another one, so that its clients do not wait for the slow disk.

const (
	// slowerFor is how long a disk must be slower than the majority's before it is bypassed. It
	// spans several probes of the watchdog.
	slowerFor = 2 * time.Second
	// slowerBy is the smallest difference between two fsync times that counts as significant.
	slowerBy = time.Millisecond
)

var errSlowerDisk = errors.New("this node's disk is slower than the others, and its replica has fallen behind; reading another replica")

// bypass records whether a node reads another replica instead of its own, because its disk is slow.
type bypass struct{ until atomic.Pointer[time.Time] }

func (b *bypass) extend() { b.until.Store(new(time.Now().Add(slowSyncTTL))) }

func (b *bypass) isOn() bool {
	until := b.until.Load()
	return until != nil && time.Now().Before(*until)
}

// keepDuringOutage extends a bypass if the faster nodes are short of a majority only because some
// members are down. Writes then wait for this disk, so its warning must stay. The heartbeat loop
// calls it, because the node may have no subscription during the outage.
func (b *bypass) keepDuringOutage(s situation, own time.Duration) {
	down := len(s.names(func(p peerState) bool { return p.Name != s.self.Node && !p.isRunning() }))
	if faster := s.countFaster(own); faster > 0 && !s.isMajority(faster) && s.isMajority(faster+down) {
		b.extend()
	}
}

// countFaster counts the running members that fsync at least 1.5 times as fast as this node.
func (s situation) countFaster(own time.Duration) int {
	return len(s.names(func(p peerState) bool {
		took := p.beat.SyncTime
		return p.Name != s.self.Node && p.isRunning() && took > 0 && own >= took+max(took/2, slowerBy)
	}))
}

// outpaces reports whether a majority of the members is faster than this node.
func (s situation) outpaces(own time.Duration) bool { return s.isMajority(s.countFaster(own)) }

// bypassWatch decides when a subscription leaves the node's own replica. It counts in ticks.
type bypassWatch struct {
	slower time.Duration // how long the disk has been slower than the majority's
	goal   uint64        // a sequence that another node has
	late   time.Duration // how long the subscription has been waiting for goal
}

// tick is called at every heartbeat, and reports whether the subscription should end. It keeps a
// bypass on while the disk stays slower, because the replica would fall behind again.
func (w *bypassWatch) tick(c *subscription) bool {
	r := c.r
	if r.situation != nil && r.situation(time.Now()).outpaces(time.Duration(r.b.syncTime.Load())) {
		w.slower = min(w.slower+beatEvery, slowerFor)
	} else {
		w.slower = max(w.slower-beatEvery, 0) // one noisy probe does not restart the count
	}
	w.late += beatEvery
	if r.last.Load() >= w.goal || c.busy.Load() {
		w.goal, w.late = r.known.Load(), 0
	}
	if w.slower < slowerFor {
		return false
	}
	trails := c.server == r.b.name && w.late >= missAfter
	if trails || r.bypass.isOn() {
		r.bypass.extend()
	}
	return trails
}

// bypassWarnings names the members that bypass their replicas.
func (s situation) bypassWarnings() (warnings []string) {
	for _, name := range s.names(func(p peerState) bool { return p.isRunning() && p.beat.Bypasses }) {
		warnings = append(warnings, fmt.Sprintf("the disk of node '%s' is slower than the others, so its replica "+
			"falls behind and the node reads another one: give the node a disk as fast as theirs", name))
	}
	return warnings
}
