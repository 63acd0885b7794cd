package cluster

import (
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/polylog-broker/polylog/cluster/internal/natsd"
	"github.com/polylog-broker/polylog/internal/tick"
)

// A replica that is behind the leader's snapshot fetches the older messages from the leader, and
// acknowledges new entries meanwhile. If the leader is lost then, NATS may elect nobody: the
// fetching replica does not campaign, and refuses its vote to a replica that lacks its last
// entries. The API of NATS cannot resolve this deadlock, so the nodes tell the operator.

// deadlockAfter is how long a majority may lack a leader before the operator is told. It outlasts
// two elections by Raft's own timers.
const deadlockAfter = 20 * time.Second

const deadlockWarning = "the replicated log has lost its leader while a copy was catching up, and no running node " +
	"has all entries: start the node that is missing; if it is lost for good, " + recoverAdvice

// externalDeadlockWarning reports the election deadlock only as a possible cause, because the
// replicas of an external NATS cannot be inspected.
const externalDeadlockWarning = "the servers of cluster.nats answer, but replicate no write: if the stream has no leader, " +
	"start the server that is missing, also if a majority runs, because a copy that was catching up cannot lead; " +
	"if that server is lost for good, " + recoverAdvice

// mayBeDeadlocked reports whether external NATS is reachable, but has committed no write for long
// enough to suggest an election deadlock.
func (s situation) mayBeDeadlocked(w writing) bool {
	return s.isExternal && !w.isDisconnected && w.stuck >= deadlockAfter+w.slow
}

// replicaState is a server's state in the stream's Raft group.
type replicaState struct {
	// Fetching says that the replica lacks older messages, although its leader may consider it up
	// to date. Damage in the leader's copy prolongs that until the stream is trimmed.
	Fetching   bool `json:"fetching,omitempty"`
	Leaderless bool `json:"leaderless,omitempty"`

	index uint64    // the end of the Raft log, which also records each change of the replicas
	read  time.Time // when the state was read; a hung disk can block the next read
}

func (r *replicaState) isFetching() bool { return r != nil && r.Fetching }

// isUnchangedSince reports whether the group is known to have the same replicas as in an earlier
// state. Either state may be nil.
func (r *replicaState) isUnchangedSince(old *replicaState) bool {
	return r != nil && old != nil && !r.Fetching && !r.Leaderless && r.index == old.index && time.Since(r.read) < 2*beatEvery
}

// watchReplica keeps Peer.replica and Peer.deadlocked up to date. It runs from the start, because a
// node cannot join without a leader.
func (p *Peer) watchReplica() {
	asked := time.Now() // when the other replicas were last queried, or the group last had a leader
	electable := asked  // when an election was last seen to be possible
	for {
		select {
		case <-p.b.life.Done():
			return
		case <-time.After(tick.Pause(beatEvery)):
		}
		group := p.b.streamNode()
		own, now := p.b.stateIn(group), time.Now()
		p.replica.Store(own)
		if own == nil || !own.Leaderless {
			asked, electable = now, now
		} else if now.Sub(asked) >= quietAfter {
			if wasPaused := now.Sub(asked) >= deadlockAfter/2; wasPaused || !p.isBlocked(group) {
				electable = now
			}
			asked = now
		}
		is := asked.Sub(electable) >= deadlockAfter+p.o.disks.times(4*syncsPerElection)
		if was := p.deadlocked.Swap(is); is && !was {
			p.o.Errorf("%s", deadlockWarning)
		}
	}
}

// stateIn returns the server's state in a Raft group, or nil if group is nil.
func (b *natsServer) stateIn(group server.RaftNode) *replicaState {
	if group == nil {
		return nil
	}
	own := &replicaState{Fetching: natsd.IsPaused(group), Leaderless: group.Leaderless(), read: time.Now()}
	own.index, _, _ = group.Progress()
	if own.Fetching && !own.Leaderless {
		// A fetching replica never campaigns, so it keeps a stale leader.
		connected, err := b.connected()
		own.Leaderless = err == nil && !connected[natsd.VoterID(group.GroupLeader())]
	}
	return own
}

// isBlocked detects the election deadlock: a majority is running without a leader, a voter is
// missing, and a running replica is still fetching.
func (p *Peer) isBlocked(group server.RaftNode) bool {
	all, _ := p.greet(p.b.life) // without a connection, no node answers
	voters := group.VotingPeerNames()
	all = slices.DeleteFunc(all, func(g greeting) bool {
		return g.Replica != nil && !g.Replica.Leaderless || !slices.Contains(voters, string(natsd.VoterOf(g.Server)))
	})
	return len(all) >= group.QuorumNeeded() && len(all) < len(voters) &&
		slices.ContainsFunc(all, func(g greeting) bool { return g.Replica.isFetching() })
}
