package cluster

import (
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/polylog-broker/polylog/cluster/internal/natsd"
	"github.com/polylog-broker/polylog/internal/tick"
)

// Raft waits 4 to 9 s before an election, and the winner is random. Our heartbeats detect a dead
// leader, a hung disk or a broken link sooner, and show which nodes are healthy. An unhealthy
// leader steps down if it can, and healthy nodes take turns calling an early election. They also do
// so if a group has no leader, as after a returning server has deposed it. No node is barred from
// campaigning, so Raft's own timers remain the fallback.

const (
	// electionPause is how long an election may take, on fast disks, before another is called.
	electionPause = 400 * time.Millisecond
	// pauseDoublings limits the backoff of electionPause. The maximum exceeds Raft's own timeout.
	pauseDoublings = 5
	// syncsPerElection is the number of sequential syncs that a vote needs.
	syncsPerElection = 4
	// turnsPerPause divides electionPause into time slots, so no two servers campaign at once.
	turnsPerPause = 4
	// steerEvery is how often a node checks a Raft group that needs a leader.
	steerEvery = 25 * time.Millisecond
	// listenFirst is how long a reconnected server waits before campaigning, and covers one Raft
	// heartbeat. The server's log is behind, so campaigning would only depose a working leader.
	listenFirst = 1500 * time.Millisecond
	// unelectableSync is the sync latency at which a vote may outlast Raft's timeout, so that
	// elections never complete.
	unelectableSync = time.Second
)

// fitness classifies servers by their suitability as Raft leader. It omits slow servers, and silent
// ones that a majority has not reported missing.
type fitness struct{ fit, unfit, lost []natsd.VoterID }

// fitness classifies the members by their heartbeats. No server is fit unless a majority can vote.
func (s situation) fitness() (f fitness) {
	voters := 0
	for _, p := range s.peers {
		id := natsd.VoterOf(p.Server)
		switch {
		case s.isLost(p):
			f.lost = append(f.lost, id)
		case p.beat.Leaves, p.isHeard() && p.hasWaited(s.diskTimeout):
			f.unfit = append(f.unfit, id)
		case !p.isRunning(), p.hasWaited(s.diskTimeout / 2):
		case s.lacksLink(p.Name):
			voters++
			f.unfit = append(f.unfit, id)
		case p.slowSync >= unelectableSync:
			voters++
		default:
			voters++
			f.fit = append(f.fit, id)
		}
	}
	if !s.isMajority(voters) {
		f.fit = nil
	}
	return f
}

// steerElections moves leadership to healthy servers in the embedded server's Raft groups.
func (n *Node) steerElections() {
	if n.p.b.srv == nil {
		return
	}
	successions := map[string]succession{}
	var away time.Time // when this node was last paused or without quorum
	for wait, news := beatEvery, n.view.nextNews(); ; {
		slept := time.Now()
		select {
		case <-n.ctx.Done():
			return
		case <-time.After(tick.Pause(wait)):
		case <-news:
			news = n.view.nextNews()
		}
		wait = beatEvery
		f := n.situation(time.Now()).fitness()
		if len(f.fit) == 0 || time.Since(slept) > pauseThreshold {
			// After a pause, the heartbeat data is stale.
			clear(successions)
			away = time.Now()
			continue
		}
		pause := electionPause + n.o.disks.times(syncsPerElection)
		for _, group := range natsd.RaftGroups(n.p.b.srv) {
			s := successions[group.Group()]
			s.away = away
			calls := s.failures
			if s.steer(group, f, pause, time.Now()) {
				wait = steerEvery
				if s.failures > calls {
					n.o.log.Infof("this node calls an election, because the Raft group %s has no leader", group.Group())
				}
			}
			successions[group.Group()] = s
		}
	}
}

// succession holds this node's state for steering one Raft group's elections.
type succession struct {
	term     uint64
	since    time.Time // time of the last action, leader loss or new term
	failures int       // elections that produced no healthy leader
	away     time.Time // when this node was last out of contact with the other nodes
}

// steer campaigns or steps down if that is due, and reports whether the group waits for a leader.
// Each failure doubles the pause, so that a slow election is not interrupted forever.
func (s *succession) steer(group server.RaftNode, f fitness, pause time.Duration, now time.Time) (waits bool) {
	leader := natsd.VoterID(group.GroupLeader())
	pause <<= min(s.failures, pauseDoublings)
	switch {
	case leader == "" && !group.HadPreviousLeader(): // the group has not had a leader yet
	case leader == "", slices.Contains(f.lost, leader):
		s.campaign(group, f, pause, now)
		return true
	case !slices.Contains(f.unfit, leader):
		*s = succession{}
	case now.Sub(s.since) >= pause:
		s.depose(group, f, now)
	}
	return heartbeatAfterElection(group)
}

// heartbeatAfterElection sends a heartbeat if this server was elected and has not applied its first
// entry yet. It reports whether it sent one. A follower that receives that entry while catching up
// acknowledges it only at the next heartbeat. Raft's own heartbeat would come after 1 or 2 s, and
// nothing can be proposed until then.
func heartbeatAfterElection(group server.RaftNode) bool {
	if group.State() != server.Leader || group.Leader() {
		return false
	}
	group.SendHeartbeat()
	return true
}

// campaign calls an election when it is this server's turn.
func (s *succession) campaign(group server.RaftNode, f fitness, pause time.Duration, now time.Time) {
	if term := group.Term(); term != s.term {
		s.term, s.since = term, now
	}
	voters := group.PeerNames()
	able := slices.DeleteFunc(slices.Clone(f.fit), func(id natsd.VoterID) bool { return !slices.Contains(voters, string(id)) })
	turns := slices.Index(able, natsd.VoterID(group.ID()))
	switch {
	case turns < 0:
		return
	case now.Sub(s.away) < listenFirst:
		s.since = now // start the slots after the wait, or all reconnected servers would campaign at once
		return
	case group.GroupLeader() != "" && s.failures == 0: // no election has begun
	case natsd.HasVoted(group):
		turns += turnsPerPause
	default: // this server rejected a candidate with a shorter log, or was deposed
		turns++
	}
	if now.Sub(s.since) >= time.Duration(turns)*pause/turnsPerPause {
		natsd.CampaignNow(group)
		s.since = now
		s.failures++
	}
}

// depose moves leadership away from a server that is running but unhealthy.
func (s *succession) depose(group server.RaftNode, f fitness, now time.Time) {
	switch self := group.ID(); {
	case self == group.GroupLeader():
		heir := slices.IndexFunc(f.fit, func(id natsd.VoterID) bool { return group.IsFollowerCaughtUp(string(id)) })
		if heir < 0 {
			return
		}
		group.StepDown(string(f.fit[heir])) // fails harmlessly if no longer the leader
		s.failures++
	case slices.Contains(f.fit, natsd.VoterID(self)):
		group.Campaign() // repeated, because any message from the leader cancels it
	}
	s.since = now
}
