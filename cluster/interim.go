package cluster

import (
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// A replica that is behind the leader's snapshot fetches the older messages from the leader, and
// acknowledges new entries meanwhile. If the leader is lost then, NATS elects nobody: the fetching
// replica does not stand, and refuses its vote to a whole replica that lacks its last entries.
//
// So the fetching replica leads for an interim. Raft allows that, because its log is the most up to
// date. NATS lets a leader take no write and serve no read before it has applied its whole log, so
// the interim leader only sends its entries to the whole replica, and then hands over.

// deadlockAfter is how long a majority may lack a leader before the operator is told. It outlasts
// an election by Raft's own timers, and an interim after it.
const deadlockAfter = 20 * time.Second

const deadlockWarning = "the replicated log has lost its leader while a copy was catching up, and no running node " +
	"has all entries: start the node that is missing; if it is lost for good, " + recoverAdvice

// replicaState is a server's part in the stream's Raft group.
type replicaState struct {
	Index uint64 `json:"index"` // of the last entry in its Raft log
	// Fetching says that the replica lacks older messages, although its leader may take it for
	// current. Damage in the leader's copy prolongs that until the stream is trimmed.
	Fetching   bool `json:"fetching,omitempty"`
	Leaderless bool `json:"leaderless,omitempty"`
}

func (r *replicaState) isFetching() bool { return r != nil && r.Fetching }

// interim is the state of watchReplica.
type interim struct {
	p        *Peer
	group    server.RaftNode
	snapshot uint64    // the index of the snapshot that the replica was fetching when it last stood
	heirs    []voterID // to which it may hand over
	vacancy
}

// vacancy is a time in which the group has no leader. Its times are zero while there is one.
type vacancy struct {
	asked    time.Time // when the other replicas were last asked, or the vacancy began
	blocked  time.Time // since when a majority with a fetching replica has been without a leader
	attempts int
}

// watchReplica keeps Peer.replica up to date, and ends a vacancy that the replica causes. It runs
// from the start, because a node cannot join without a leader.
func (p *Peer) watchReplica() {
	in := interim{p: p}
	for wait := beatEvery; ; wait = in.step(time.Now()) {
		select {
		case <-p.b.life.Done():
			return
		case <-time.After(wait):
		}
	}
}

// step returns when it is due again.
func (in *interim) step(now time.Time) time.Duration {
	p := in.p
	if group := p.b.streamNode(); group != in.group {
		*in = interim{p: p, group: group}
	}
	own := in.state()
	p.replica.Store(own)
	pause := (electionPause + p.o.disks.times(syncsPerElection)) << min(in.attempts, pauseDoublings)
	switch {
	case own.isFetching() && in.group.State() == server.Leader:
		in.handOver()
		in.asked = now
		return steerEvery
	case own == nil || !own.Leaderless:
		in.vacancy = vacancy{}
	case in.asked.IsZero():
		in.asked = now
	case now.Sub(in.asked) >= pause:
		in.ask(now)
		in.asked = time.Now()
	}
	is := !in.blocked.IsZero() && now.Sub(in.blocked) >= deadlockAfter+p.o.disks.times(4*syncsPerElection)
	if was := p.deadlocked.Swap(is); is && !was {
		p.o.Errorf("%s", deadlockWarning)
	}
	return beatEvery
}

// state returns nil if the server has no replica.
func (in *interim) state() *replicaState {
	if in.group == nil {
		return nil
	}
	index, _, applied := in.group.Progress()
	own := &replicaState{Index: index, Fetching: isPaused(in.group) || applied < in.snapshot, Leaderless: in.group.Leaderless()}
	if own.Fetching && !own.Leaderless { // a replica that never stands never forgets its leader
		connected, err := in.p.b.connected()
		own.Leaderless = err == nil && !connected[voterID(in.group.GroupLeader())]
	}
	return own
}

// ask finds out whether a fetching replica keeps a majority from a leader, and stands if it is the
// embedded server's.
func (in *interim) ask(now time.Time) {
	all, _ := in.p.greet(in.p.b.life) // without a connection, no node answers
	voters := in.group.VotingPeerNames()
	all = slices.DeleteFunc(all, func(g greeting) bool {
		hasLeader := g.Roll != nil // an earlier release tells only that it takes writes
		if g.Replica != nil {
			hasLeader = !g.Replica.Leaderless
		}
		return hasLeader || !slices.Contains(voters, string(voterOf(g.Server)))
	})
	if len(all) < in.group.QuorumNeeded() || !slices.ContainsFunc(all, func(g greeting) bool { return g.Replica.isFetching() }) {
		in.vacancy = vacancy{}
		return
	}
	if in.blocked.IsZero() {
		in.blocked = now
	}
	if own := in.state(); own.Fetching && own.Leaderless {
		in.stand(all)
	}
}

// stand calls an election if a whole replica has all entries up to the snapshot. Any other would
// get the snapshot, and have nobody to fetch its messages from.
func (in *interim) stand(all []greeting) {
	_, commit, applied := in.group.Progress()
	snapshot, _, err := in.group.LoadLastSnapshot()
	if err != nil || applied >= snapshot || commit < snapshot { // NATS has not queued a newer snapshot yet
		return
	}
	in.heirs = nil
	for _, g := range all {
		if r := g.Replica; r != nil && !r.Fetching && r.Index >= snapshot {
			in.heirs = append(in.heirs, voterOf(g.Server))
		}
	}
	if len(in.heirs) == 0 {
		return
	}
	in.p.o.Logf("this node calls an election while its copy of the replicated log catches up, to pass on its last entries")
	in.snapshot = snapshot
	in.attempts++
	allowCandidacy(in.group, commit)
	campaignNow(in.group)
}

// handOver passes the lead to an heir that has all entries. If none gets that far, NATS ends the
// interim when it gives up fetching, and begins that again.
func (in *interim) handOver() {
	index, commit, _ := in.group.Progress()
	for _, follower := range in.group.Peers() {
		if commit == index && follower.Current && slices.Contains(in.heirs, voterID(follower.ID)) {
			in.group.StepDown(follower.ID) // it may have lost the lead meanwhile
			return
		}
	}
	in.group.SendHeartbeat() // see urgeFollowers
}
