package cluster

import (
	"slices"
	"time"

	"github.com/polylog-broker/polylog/internal/provisional"
)

// revokeAfter is how long a member may be silent before its provisional claims (dispatched but
// undelivered messages) are revoked. By then it has stalled for at least provisional.StaleAfter, so
// it notices the stall before delivering any of them.
const revokeAfter = provisional.StaleAfter + beatEvery

// Provisional returns the gate whose reports are sent with this node's heartbeats, and a function
// that lists the members whose provisional claims should be revoked. The node's queues use both.
func (n *Node) Provisional() (*provisional.Gate, func() []provisional.Suspect) {
	return &n.view.gate, func() []provisional.Suspect { return n.situation(time.Now()).suspects() }
}

// suspects returns the members whose provisional claims may have to be revoked. It omits members
// without a report, such as those of release 0.7.0. They keep their claims until they expire.
func (s situation) suspects() (all []provisional.Suspect) {
	silent := s.silent()
	for _, p := range s.peers {
		if !p.Live || p.Name == s.self.Node || p.reportEpoch != p.Epoch {
			continue
		}
		if hasFailed := s.hasFailed(p); hasFailed || slices.Contains(silent, p.Name) {
			all = append(all, provisional.Suspect{Node: p.Name, Epoch: p.Epoch, Report: p.report, HasFailed: hasFailed})
		}
	}
	return all
}

// hasFailed reports whether the heartbeats of a member's epoch have stopped. One node's view is not
// enough, because the fault may be in that node's own link.
func (s situation) hasFailed(p peerState) bool {
	if p.isStarting() {
		return p.absence >= revokeAfter
	}
	misses := func(other peerState) bool {
		return other.Name == s.self.Node || other.isRunning() && slices.Contains(other.beat.Misses, p.Name)
	}
	isConfirmed := s.isMajority(len(s.names(misses))) || s.isExternal && s.sinceOwnBeat < missAfter
	return isConfirmed && (p.hasEnded() || p.silence >= revokeAfter)
}

// mayBeMissed reports whether the other members may consider this node failed.
func (s situation) mayBeMissed() bool {
	if s.isExternal {
		return s.sinceOwnBeat >= missAfter
	}
	return !s.isMajority(len(s.names(func(p peerState) bool {
		return p.isNeighbour() && !slices.Contains(p.beat.Misses, s.self.Node)
	})))
}
