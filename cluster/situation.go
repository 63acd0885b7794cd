package cluster

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// situation is the cluster at one moment, as one node sees it. Its methods are that node's
// decisions. They use no clock and no lock, and change nothing, so a table can test them. Each
// goroutine takes its own snapshot, because some of them may hang with the disk.
type situation struct {
	now    time.Time
	self   leaderRef   // with the epoch 0 before the node has joined
	peers  []peerState // all members by name, this node among them
	leader leaderRef
	cuts   []link // the links that are cut, sorted

	listened      time.Duration // since this node began to listen, or last stood still
	sinceOwnBeat  time.Duration // since a beat of this node last came back from NATS
	sinceResigned time.Duration // since a node last said that it leaves

	goneAfter, diskTimeout time.Duration // as in Options
	isExternal             bool          // NATS is operated elsewhere
}

// peerState is a member and what was heard of it. The durations that say for how long something has
// not come are at most situation.listened, and 0 for the node itself.
type peerState struct {
	Member
	contact
	silence       time.Duration // anything of its process
	directSilence time.Duration // the same, without a relay
	// absence ignores a process that only catches up, so that what the process before it held does
	// not wait for it. It leaves out the time for which this node was cut off.
	absence time.Duration
	// stall is the time without any progress in the replicated log. Trimming cannot go by lag,
	// because a node that catches up lags for long, and needs its entries.
	stall    time.Duration
	lag      time.Duration // in receiving entries, or in making them readable; also of the node itself
	slowSync time.Duration // its longest sync of late
}

// situation returns the snapshot from which this node decides.
func (n *Node) situation(now time.Time) situation {
	s := n.view.at(now)
	s.goneAfter, s.diskTimeout, s.isExternal = n.o.GoneAfter, n.o.DiskTimeout, len(n.o.External) > 0
	for i := range s.peers {
		s.peers[i].slowSync = n.o.disks.of(s.peers[i].Name)
	}
	return s
}

// isHeard reports whether the member counts for a majority.
func (p peerState) isHeard() bool { return p.silence < quietAfter }

// isRunning reports whether the member is heard, and not known to have ended since.
func (p peerState) isRunning() bool { return p.isHeard() && !p.hasEnded() }

// isNeighbour reports whether the member is heard over the link to it.
func (p peerState) isNeighbour() bool { return p.directSilence < missAfter && !p.hasEnded() }

// beatIsCurrent reports whether the last beat is from the member's latest epoch.
func (p peerState) beatIsCurrent() bool { return p.beat.Epoch == p.Epoch }

// isStarting reports whether the member's epoch goes on, while a process that has not joined speaks
// under its name. That lasts if no majority is left to end the epoch.
func (p peerState) isStarting() bool {
	return p.Live && p.isRunning() && !p.heard.IsZero() && p.beat.Epoch == 0
}

// names returns the members of which something is true.
func (s situation) names(is func(peerState) bool) (names []string) {
	for _, p := range s.peers {
		if is(p) {
			names = append(names, p.Name)
		}
	}
	return names
}

// isMajority counts the members that have left too, because their copies of the replicated log
// still vote.
func (s situation) isMajority(count int) bool { return 2*count > len(s.peers) }

// writing is how this node's own writes do.
type writing struct {
	stuck          time.Duration // see sender.stuckFor
	slow           time.Duration // how long a write may take on the slowest disk
	isDisconnected bool          // from an external NATS
	isRefused      bool          // so far
}

// refusal returns why this node must refuse writes, or nil.
func (s situation) refusal(w writing) error {
	heard := len(s.names(peerState.isHeard))
	// A node whose disk hangs leaves only after the disk timeout, when writes have waited for most
	// of stuckAfter. So the election that follows gets another stuckAfter.
	awaitsSuccessor := !w.isRefused && s.sinceResigned < stuckAfter
	switch {
	case w.isDisconnected && s.sinceOwnBeat >= quietAfter: // a refusal closes clients' connections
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

// isCutOff reports whether this node cannot tell who lives. With an external NATS it needs no
// majority, so it goes by its own beats. Only its writes show a split among those servers, and that
// takes up to 5 s.
func (s situation) isCutOff(w writing) bool {
	if s.isExternal {
		return s.sinceOwnBeat >= missAfter || w.stuck >= quietAfter+w.slow
	}
	return !s.isMajority(len(s.names(func(p peerState) bool { return p.silence < missAfter })))
}

// whyGone completes "node 'n1' ..." for a member whose epoch should end, and is "" for the others.
func (s situation) whyGone(p peerState) string {
	switch {
	case !p.Live:
		return ""
	case p.beat.Leaves && p.beatIsCurrent() && p.absence >= leavingPatience:
		return "has left, because its disk hangs"
	case p.absence < s.goneAfter:
		return ""
	case p.beat.Stranded && p.isHeard():
		return fmt.Sprintf("cannot reach some other nodes, and could not write for %v", s.goneAfter)
	}
	return fmt.Sprintf("has sent no heartbeat for %v", s.goneAfter)
}

// shouldTakeLead reports whether the cluster lacks a leader, and it is this node's turn to try.
// After a start, the nodes before it by name try first.
func (s situation) shouldTakeLead() bool {
	leads := func(p peerState) bool {
		seemsDead := p.hasEnded() && s.isLost(p)
		return s.leader == leaderRef{p.Name, p.Epoch} && p.Live && !seemsDead && s.whyGone(p) == ""
	}
	before := s.names(func(p peerState) bool { return p.Live && p.Name < s.self.Node && p.isHeard() })
	return !slices.ContainsFunc(s.peers, leads) && s.listened >= time.Duration(len(before))*2*beatEvery
}

// expired returns the members that this node must declare gone. Only the leader does that.
func (s situation) expired() []peerState {
	if s.leader != s.self {
		return nil
	}
	stays := func(p peerState) bool { return p.declared == p.Epoch || s.whyGone(p) == "" }
	return slices.DeleteFunc(slices.Clone(s.peers), stays)
}
