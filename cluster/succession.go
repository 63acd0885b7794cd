package cluster

import (
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/polylog-broker/polylog/cluster/internal/natsd"
	"github.com/polylog-broker/polylog/internal/tick"
)

// Raft waits 4 to 9 s before each election, and chance picks the winner. Our heartbeats tell sooner
// that a leader is lost, that its disk hangs or that it lacks a link, and which node would do
// better. So such a leader hands over if it can, and the better nodes call the election early, one
// after another. They do the same when a group has no leader, as after a returning server has
// deposed it. No node is ever barred from standing: if there is no better one, or it fails, Raft
// goes on by its own timers.

const (
	// electionPause is how long an election may take, on quick disks, before another is called.
	electionPause = 400 * time.Millisecond
	// pauseDoublings takes that pause beyond Raft's own timers.
	pauseDoublings = 5
	// syncsPerElection is how many syncs in a row a vote takes.
	syncsPerElection = 4
	// turnsPerPause divides the pause into the turns that keep two servers from standing at once.
	turnsPerPause = 4
	// steerEvery is how often a node looks at a group that needs a leader.
	steerEvery = 25 * time.Millisecond
	// listenFirst is how long a server that was away waits before it stands. It covers a heartbeat
	// of Raft. The server's log is behind, so its call would only depose a leader that works.
	listenFirst = 1500 * time.Millisecond
	// unelectableSync is so slow that a vote may outlast Raft's timers, and no election ends.
	unelectableSync = time.Second
)

// fitness says which servers should lead a Raft group. Slow ones are in no list, nor are silent
// ones that a majority does not miss.
type fitness struct{ fit, unfit, lost []natsd.VoterID }

// fitness judges the members by their heartbeats. No server is fit unless a majority can vote.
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

// steerElections finds fit leaders for the embedded server's Raft groups.
func (n *Node) steerElections() {
	if n.p.b.srv == nil {
		return
	}
	successions := map[string]succession{}
	var away time.Time // when this node last stood still, or saw no majority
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
		if len(f.fit) == 0 || time.Since(slept) > leapAfter { // a node that stood still has heard nobody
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
					n.o.Logf("this node calls an election, because the Raft group %s has no leader", group.Group())
				}
			}
			successions[group.Group()] = s
		}
	}
}

// succession is this node's part in finding a fit leader for one Raft group.
type succession struct {
	term     uint64
	since    time.Time // when this node last acted, or saw the lead fall vacant or an election begin
	failures int       // elections that have brought no fit leader
	away     time.Time // when this node was last out of touch with the others
}

// steer takes the next step, if one is due, and reports whether the group waits for a leader. Each
// failure doubles the pause, so that a slow election is not interrupted for ever.
func (s *succession) steer(group server.RaftNode, f fitness, pause time.Duration, now time.Time) (waits bool) {
	leader := natsd.VoterID(group.GroupLeader())
	pause <<= min(s.failures, pauseDoublings)
	switch {
	case leader == "" && !group.HadPreviousLeader(): // the group has yet to hear its first leader
	case leader == "", slices.Contains(f.lost, leader):
		s.stand(group, f, pause, now)
		return true
	case !slices.Contains(f.unfit, leader):
		*s = succession{}
	case now.Sub(s.since) >= pause:
		s.depose(group, f, now)
	}
	return urgeFollowers(group)
}

// urgeFollowers sends a heartbeat if this server was elected and has yet to apply its first entry,
// and reports whether it did. A follower that gets that entry while it catches up acknowledges it
// only at the next heartbeat. Raft sends that after 1 or 2 s, and nothing can be proposed before.
func urgeFollowers(group server.RaftNode) bool {
	if group.State() != server.Leader || group.Leader() {
		return false
	}
	group.SendHeartbeat()
	return true
}

// stand calls an election when it is this server's turn.
func (s *succession) stand(group server.RaftNode, f fitness, pause time.Duration, now time.Time) {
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
		s.since = now // the turns begin afterwards, or all that were away would stand at once
		return
	case group.GroupLeader() != "" && s.failures == 0: // no election has begun
	case natsd.HasVoted(group):
		turns += turnsPerPause
	default: // it has refused a candidate with a shorter log, or has been deposed
		turns++
	}
	if now.Sub(s.since) >= time.Duration(turns)*pause/turnsPerPause {
		natsd.CampaignNow(group)
		s.since = now
		s.failures++
	}
}

// depose takes the lead from a server that runs, and is unfit.
func (s *succession) depose(group server.RaftNode, f fitness, now time.Time) {
	switch self := group.ID(); {
	case self == group.GroupLeader():
		heir := slices.IndexFunc(f.fit, func(id natsd.VoterID) bool { return group.IsFollowerCaughtUp(string(id)) })
		if heir < 0 {
			return
		}
		group.StepDown(string(f.fit[heir])) // it may have lost the lead meanwhile
		s.failures++
	case slices.Contains(f.fit, natsd.VoterID(self)):
		group.Campaign() // a message of the present leader calls it off, so it is repeated
	}
	s.since = now
}
