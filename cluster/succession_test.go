package cluster

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/polylog-broker/polylog/cluster/internal/natsd"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// stuckGroup is a Raft group in which no election succeeds. Its first fields are named as in NATS.
type stuckGroup struct {
	server.RaftNode
	sync.RWMutex
	vote string

	self, leader string
	isNew        bool
	isUnproven   bool // it has been elected, and its first entry is not applied
	began, now   time.Time
	acts         []string
}

func (g *stuckGroup) ID() string                        { return g.self }
func (g *stuckGroup) GroupLeader() string               { return g.leader }
func (g *stuckGroup) HadPreviousLeader() bool           { return !g.isNew }
func (g *stuckGroup) Term() uint64                      { return 1 }
func (g *stuckGroup) IsFollowerCaughtUp(id string) bool { return id == "second" }
func (g *stuckGroup) PeerNames() []string               { return []string{"first", "second", "end", "dead"} }
func (g *stuckGroup) Campaign() error                   { return g.act("") }
func (g *stuckGroup) StepDown(heirs ...string) error    { return g.act(" to " + heirs[0]) }

func (g *stuckGroup) Leader() bool   { return g.self == g.leader && !g.isUnproven }
func (g *stuckGroup) SendHeartbeat() { g.acts = append(g.acts, "heartbeat") }

func (g *stuckGroup) State() server.RaftState {
	if g.self == g.leader {
		return server.Leader
	}
	return server.Follower
}

func (g *stuckGroup) act(what string) error {
	g.vote, g.acts = g.self, append(g.acts, g.now.Sub(g.began).String()+what)
	return nil
}

func TestOnlyFitServersCallElectionsInTurnAndEverMoreSlowly(t *testing.T) {
	t.Parallel()
	f := fitness{fit: []natsd.VoterID{"no voter", "first", "second"}, unfit: []natsd.VoterID{"end", "other end"}, lost: []natsd.VoterID{"dead"}}
	for i, c := range []struct {
		group *stuckGroup
		want  string
	}{
		{&stuckGroup{self: "second", leader: "first"}, ""},
		{&stuckGroup{self: "second", leader: "second"}, ""},
		{&stuckGroup{self: "first", leader: "dead"}, "0s, 800ms, 2.4s"},
		{&stuckGroup{self: "second", leader: "dead"}, "100ms, 1.1s"},
		{&stuckGroup{self: "first"}, "100ms, 900ms, 2.5s"},
		{&stuckGroup{self: "first", vote: "second"}, "400ms, 1.2s, 2.8s"},
		{&stuckGroup{self: "first", isNew: true}, ""},
		{&stuckGroup{self: "second", leader: "end"}, "0s, 400ms, 800ms, 1.2s, 1.6s, 2s, 2.4s, 2.8s"},
		{&stuckGroup{self: "end"}, ""},
		{&stuckGroup{self: "end", leader: "dead"}, ""},
		{&stuckGroup{self: "end", leader: "other end"}, ""},
		{&stuckGroup{self: "end", leader: "end"}, "0s to second, 800ms to second, 2.4s to second"},
	} {
		g, s := c.group, succession{}
		g.began = time.Now()
		for g.now = g.began; g.now.Sub(g.began) < 3*time.Second; g.now = g.now.Add(steerEvery) {
			s.steer(g, f, electionPause, g.now)
		}
		if got := strings.Join(g.acts, ", "); got != c.want {
			t.Errorf("case %d: the server acts after %q, want %q", i, got, c.want)
		}
	}
}

func TestAServerThatWasAwayListensBeforeItStands(t *testing.T) {
	t.Parallel()
	g := &stuckGroup{self: "first", began: time.Now()}
	s := succession{away: g.began}
	for g.now = g.began; len(g.acts) == 0; g.now = g.now.Add(steerEvery) {
		s.steer(g, fitness{fit: []natsd.VoterID{"first", "second"}}, electionPause, g.now)
	}
	if g.acts[0] != "1.575s" {
		t.Errorf("the server stands after %s, want a turn after it has last listened", g.acts[0])
	}
}

func TestANewLeaderSendsHeartbeatsUntilItsFirstEntryIsApplied(t *testing.T) {
	t.Parallel()
	f := fitness{fit: []natsd.VoterID{"first", "second"}}
	g, s := &stuckGroup{self: "first", leader: "first"}, succession{}
	for _, g.isUnproven = range []bool{true, true, false} {
		if waits := s.steer(g, f, electionPause, time.Now()); waits != g.isUnproven {
			t.Errorf("the group waits: %v, want %v", waits, g.isUnproven)
		}
	}
	if got := strings.Join(g.acts, ", "); got != "heartbeat, heartbeat" {
		t.Errorf("the leader's acts are %q, want two heartbeats", got)
	}
}

func TestANodeThatHasEndedLosesTheLeadAndKeepsItsEpoch(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := newTrio(t)
	c.goneAfter = time.Hour
	c.start()
	var leader *member
	c.await("the cluster has a leader", func() bool {
		for _, m := range c.nodes {
			if m.n.Leads() {
				leader = m
			}
		}
		return leader != nil
	})
	other, epoch := c.nodes[(leader.i+1)%3], leader.n.Epoch()
	c.equal()
	leader.stop()
	c.await("another node leads", func() bool { return other.n.Leader() != leader.name && other.n.Leader() != "" })
	if other.put("later", nil); other.n.Dead(leader.name, epoch) {
		t.Error("the node is declared gone before cluster.gone_after")
	}
}

// No link is really cut here, so Raft by itself would not change its leaders.
func TestTheLeadMovesToTheFitServer(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := newTrio(t)
	c.start()
	for _, middle := range c.nodes[:2] {
		f := fitness{fit: []natsd.VoterID{natsd.VoterOf(middle.p.b.name)}}
		for _, m := range c.nodes {
			if m != middle {
				f.unfit = append(f.unfit, natsd.VoterOf(m.p.b.name))
			}
		}
		successions := map[server.RaftNode]succession{}
		c.await(middle.name+" leads both Raft groups", func() bool {
			for _, m := range c.nodes {
				for _, group := range natsd.RaftGroups(m.p.b.srv) {
					s := successions[group]
					s.steer(group, f, electionPause, time.Now())
					successions[group] = s
				}
			}
			groups := natsd.RaftGroups(middle.p.b.srv)
			return len(groups) == 2 && groups[0].Leader() && groups[1].Leader()
		})
	}
}
