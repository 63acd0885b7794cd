package cluster

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// situation is a snapshot of the cluster as one node sees it. Its methods make that node's
// decisions. They are pure functions without clocks or locks, so table tests can cover them. Each
// goroutine takes its own snapshot, because some goroutines may block on a hung disk.
type situation struct {
	now    time.Time
	self   nodeEpoch   // the epoch is 0 before the node has joined
	peers  []peerState // all members including this node, sorted by name
	leader nodeEpoch
	cuts   []link // broken links, sorted

	listened      time.Duration // time since this node started listening or resumed from a pause
	sinceOwnBeat  time.Duration // time since NATS last echoed this node's heartbeat
	sinceResigned time.Duration // time since any node announced that it is leaving

	goneAfter, diskTimeout time.Duration // as in Options
	isExternal             bool          // NATS is external
}

// peerState is a member and its recent activity. silence, directSilence, absence and stall are
// capped at situation.listened, and are 0 for the local node.
type peerState struct {
	Member
	contact
	silence       time.Duration // time since any message from the member's process
	directSilence time.Duration // time since a message that was not relayed
	// absence is the time that counts toward the member's expiry. Heartbeats from a restarted
	// process that is still catching up do not reset it, so the old process's resources are
	// released promptly. It excludes time during which this node was partitioned.
	absence time.Duration
	// stall is the time without any progress in the replicated log. Trimming uses it instead of
	// lag, because a node that is catching up lags for a long time but still needs its entries.
	stall    time.Duration
	lag      time.Duration // delay in receiving entries or making them readable
	slowSync time.Duration // longest recent sync
}

// situation returns the snapshot on which this node bases its decisions.
func (n *Node) situation(now time.Time) situation {
	s := n.view.at(now)
	s.goneAfter, s.diskTimeout, s.isExternal = n.o.GoneAfter, n.o.DiskTimeout, len(n.o.External) > 0
	for i := range s.peers {
		s.peers[i].slowSync = n.o.disks.of(s.peers[i].Name)
	}
	return s
}

// isHeard reports whether the member was heard from recently enough to count toward quorum.
func (p peerState) isHeard() bool { return p.silence < quietAfter }

// isRunning reports whether the member was heard from recently and is not known to have exited.
func (p peerState) isRunning() bool { return p.isHeard() && !p.hasEnded() }

// isNeighbour reports whether the member's heartbeats arrive directly, without a relay.
func (p peerState) isNeighbour() bool { return p.directSilence < missAfter && !p.hasEnded() }

// beatIsCurrent reports whether the last heartbeat is from the member's latest epoch.
func (p peerState) beatIsCurrent() bool { return p.beat.Epoch == p.Epoch }

// isStarting reports whether the member has restarted and not rejoined, while its old epoch is
// still live. This state persists if there is no quorum to end that epoch.
func (p peerState) isStarting() bool {
	return p.Live && p.isRunning() && !p.heard.IsZero() && p.beat.Epoch == 0
}

func (s situation) names(is func(peerState) bool) (names []string) {
	for _, p := range s.peers {
		if is(p) {
			names = append(names, p.Name)
		}
	}
	return names
}

// isMajority reports whether count is a majority of all members. Members that have left are
// included, because their replicas are still voters.
func (s situation) isMajority(count int) bool { return 2*count > len(s.peers) }

// writing describes the health of this node's own writes.
type writing struct {
	stuck          time.Duration // see sender.stuckFor
	slow           time.Duration // how long a write may take on the slowest disk
	isDisconnected bool          // the connection to external NATS is down
	isRefused      bool          // writes are already being rejected
}

// refusal returns why this node must refuse writes, or nil.
func (s situation) refusal(w writing) error {
	heard := len(s.names(peerState.isHeard))
	// A node whose disk hangs leaves only after the disk timeout. By then, writes have waited for most
	// of stuckAfter, so the election that follows gets another stuckAfter.
	awaitsSuccessor := !w.isRefused && s.sinceResigned < stuckAfter
	switch {
	case w.isDisconnected && s.sinceOwnBeat >= quietAfter: // refusing writes closes client connections
		return errors.New("the connection to NATS is lost")
	case !s.isExternal && !s.isMajority(heard):
		return fmt.Errorf("no majority: %d of %d nodes are heard", heard, len(s.peers))
	case w.stuck > stuckAfter+w.slow && !awaitsSuccessor:
		return fmt.Errorf("no write has been replicated for %v, although %d of %d nodes are heard; "+
			"the replicated log is slow or full, or has no leader that this node reaches",
			w.stuck.Round(time.Second), heard, len(s.peers))
	}
	return nil
}

// isCutOff reports whether this node is too isolated to judge other nodes' liveness. With external
// NATS no majority of nodes is needed, so it checks the echo of its own heartbeats. A partition
// between NATS servers shows only as stuck writes, after up to 5 s.
func (s situation) isCutOff(w writing) bool {
	if s.isExternal {
		return s.sinceOwnBeat >= missAfter || w.stuck >= quietAfter+w.slow
	}
	return !s.isMajority(len(s.names(func(p peerState) bool { return p.silence < missAfter })))
}

// whyGone returns the reason to expire a member, or "" if there is none. The text follows the
// node's name in a log message.
func (s situation) whyGone(p peerState) string {
	switch {
	case !p.Live:
		return ""
	case p.beat.Leaves && p.beatIsCurrent() && p.absence >= leavingTimeout:
		return "has left, because its disk hangs"
	case p.absence < s.goneAfter:
		return ""
	case p.beat.Stranded && p.isHeard():
		return fmt.Sprintf("cannot reach some other nodes, and could not write for %v", s.goneAfter)
	}
	return fmt.Sprintf("has sent no heartbeat for %v", s.goneAfter)
}

// shouldTakeLead reports whether the cluster lacks a leader, and it is this node's turn to try.
// After startup, nodes try in name order.
func (s situation) shouldTakeLead() bool {
	leads := func(p peerState) bool {
		seemsDead := p.hasEnded() && s.isLost(p)
		return s.leader == nodeEpoch{p.Name, p.Epoch} && p.Live && !seemsDead && s.whyGone(p) == ""
	}
	before := s.names(func(p peerState) bool { return p.Live && p.Name < s.self.Node && p.isHeard() })
	return !slices.ContainsFunc(s.peers, leads) && s.listened >= time.Duration(len(before))*2*beatEvery
}

// expired returns the members that this node must expire. Only the leader expires members.
func (s situation) expired() []peerState {
	if s.leader != s.self {
		return nil
	}
	stays := func(p peerState) bool { return p.declared == p.Epoch || s.whyGone(p) == "" }
	return slices.DeleteFunc(slices.Clone(s.peers), stays)
}
