package cluster

import (
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// Raft waits 4 to 9 s before each election, and chance picks the winner. Our heartbeats tell sooner
// that a leader's disk hangs or that it lacks a link, and which node would do better. So such a
// leader hands over, and the better nodes call the election early. No node is ever barred from
// standing: if there is no better one, or it fails, Raft goes on by its own timers.

const (
	// electionPause is how long an election may take, on quick disks, before another is called.
	electionPause = 700 * time.Millisecond
	// pauseDoublings takes that pause beyond Raft's own timers.
	pauseDoublings = 4
	// syncsPerElection is how many syncs in a row a vote takes.
	syncsPerElection = 4
	// unelectableSync is so slow that a vote may outlast Raft's timers, and no election ends.
	unelectableSync = time.Second
)

// fitness says which servers should lead a Raft group. Silent and slow ones are in neither list.
type fitness struct{ fit, unfit []voterID }

// fitness judges the members by their heartbeats. No server is fit unless a majority can vote.
func (s situation) fitness() (f fitness) {
	voters := 0
	for _, p := range s.peers {
		id := voterOf(p.Server)
		switch {
		case p.beat.Leaves, p.isHeard() && p.hasWaited(s.diskTimeout):
			f.unfit = append(f.unfit, id)
		case !p.isHeard(), p.hasWaited(s.diskTimeout / 2):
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

// steerElections moves the lead of the embedded server's Raft groups away from unfit servers.
func (n *Node) steerElections() {
	if n.p.b.srv == nil {
		return
	}
	successions := map[string]succession{}
	n.every(beatEvery, func() {
		f := n.situation(time.Now()).fitness()
		if len(f.unfit) == 0 || len(f.fit) == 0 {
			clear(successions)
			return
		}
		pause := electionPause + n.o.disks.times(syncsPerElection)
		for _, group := range raftGroups(n.p.b.srv) {
			s := successions[group.Group()]
			s.steer(group, f, pause, time.Now())
			successions[group.Group()] = s
		}
	})
}

// succession is this node's part in finding a fit leader for one Raft group.
type succession struct {
	term     uint64
	since    time.Time // when this node last acted, or saw an election begin
	failures int       // elections that have brought no fit leader
}

// steer takes the next step, if one is due. Each failure doubles the pause, so that a slow election
// is not interrupted for ever.
func (s *succession) steer(group server.RaftNode, f fitness, pause time.Duration, now time.Time) {
	self, leader, term := voterID(group.ID()), voterID(group.GroupLeader()), group.Term()
	if leader != "" && !slices.Contains(f.unfit, leader) {
		*s = succession{term: term}
		return
	}
	if leader == "" && term != s.term {
		s.term, s.since = term, now
	}
	if now.Sub(s.since) < pause<<min(s.failures, pauseDoublings) {
		return
	}
	switch {
	case leader == self:
		heir := slices.IndexFunc(f.fit, func(id voterID) bool { return group.IsFollowerCaughtUp(string(id)) })
		if heir < 0 {
			return
		}
		group.StepDown(string(f.fit[heir])) // it may have lost the lead meanwhile
		s.failures++
	case slices.Contains(f.fit, self):
		group.Campaign() // a message of the present leader calls it off, so it is repeated
		if leader == "" {
			s.failures++
		}
	}
	s.since = now
}
