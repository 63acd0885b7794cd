package cluster

import (
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/polylog-broker/polylog/e2e/sim"
)

// stuckGroup is a Raft group in which no election succeeds.
type stuckGroup struct {
	server.RaftNode
	self, leader string
	campaigns    int
	heirs        []string
}

func (g *stuckGroup) ID() string                        { return g.self }
func (g *stuckGroup) GroupLeader() string               { return g.leader }
func (g *stuckGroup) Term() uint64                      { return uint64(1 + g.campaigns) }
func (g *stuckGroup) IsFollowerCaughtUp(id string) bool { return id != "behind" }
func (g *stuckGroup) Campaign() error                   { g.campaigns++; return nil }
func (g *stuckGroup) StepDown(heirs ...string) error    { g.heirs = append(g.heirs, heirs...); return nil }

func TestOnlyFitServersCallElectionsAndEverMoreSlowly(t *testing.T) {
	t.Parallel()
	f := fitness{fit: []voterID{"behind", "middle"}, unfit: []voterID{"end", "other end"}}
	for _, c := range []struct {
		self, leader string
		campaigns    int
		heirs        []string
	}{
		{"middle", "behind", 0, nil},
		{"middle", "middle", 0, nil},
		{"middle", "end", 12, nil},
		{"middle", "", 3, nil},
		{"end", "", 0, nil},
		{"end", "other end", 0, nil},
		{"end", "end", 0, []string{"middle", "middle", "middle"}},
	} {
		g, s, began := &stuckGroup{self: c.self, leader: c.leader}, succession{}, time.Now()
		for d := time.Duration(0); d < 9*time.Second; d += beatEvery {
			s.steer(g, f, electionPause, began.Add(d))
		}
		if g.campaigns != c.campaigns || !slices.Equal(g.heirs, c.heirs) {
			t.Errorf("%+v: %d campaigns, and the heirs %q", c, g.campaigns, g.heirs)
		}
	}
}

// No link is really cut here, so Raft by itself would not change its leaders.
func TestTheLeadMovesToTheFitServer(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := newTrio(t)
	c.start()
	for _, middle := range c.nodes[:2] {
		f := fitness{fit: []voterID{voterOf(middle.p.b.name)}}
		for _, m := range c.nodes {
			if m != middle {
				f.unfit = append(f.unfit, voterOf(m.p.b.name))
			}
		}
		successions := map[server.RaftNode]succession{}
		c.await(middle.name+" leads both Raft groups", func() bool {
			for _, m := range c.nodes {
				for _, group := range raftGroups(m.p.b.srv) {
					s := successions[group]
					s.steer(group, f, electionPause, time.Now())
					successions[group] = s
				}
			}
			groups := raftGroups(middle.p.b.srv)
			return len(groups) == 2 && groups[0].Leader() && groups[1].Leader()
		})
	}
}
