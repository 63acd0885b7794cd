package cluster

import (
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestWhichServersAreFitToLead(t *testing.T) {
	t.Parallel()
	const limit = 8 * time.Second
	ids := func(names []string) (ids []voterID) {
		for _, name := range names {
			ids = append(ids, voterOf(name))
		}
		return ids
	}
	for name, c := range map[string]struct {
		beats      map[string]beat
		silent     string
		cuts       []link
		fit, unfit []string
	}{
		"a slow disk":    {beats: map[string]beat{"a": {DiskWait: 2 * time.Second}}, fit: []string{"b", "c"}},
		"a hung disk":    {beats: map[string]beat{"a": {DiskWait: limit}}, fit: []string{"b", "c"}, unfit: []string{"a"}},
		"a node left":    {beats: map[string]beat{"b": {Leaves: true}}, silent: "b", fit: []string{"a", "c"}, unfit: []string{"b"}},
		"two disks hang": {beats: map[string]beat{"a": {DiskWait: limit}, "b": {DiskWait: limit / 2}}, unfit: []string{"a"}},
		"no majority":    {beats: map[string]beat{"a": {DiskWait: limit}}, silent: "b", unfit: []string{"a"}},
		"a cut link":     {cuts: []link{{"a", "b"}}, fit: []string{"c"}, unfit: []string{"a", "b"}},
		"no middle":      {cuts: []link{{"a", "b"}, {"b", "c"}}, unfit: []string{"a", "b", "c"}},
	} {
		n := &Node{o: &Options{DiskTimeout: limit, disks: &slowDisks{hangsAfter: limit}}}
		n.view.init("c")
		now := time.Now().Add(time.Minute)
		n.view.beats, n.view.cuts = c.beats, map[link]time.Time{}
		for _, node := range []string{"a", "b", "c"} {
			n.view.members = append(n.view.members, Member{Name: node, Server: node})
			n.o.disks.note(node, c.beats[node].DiskWait)
			if node != c.silent {
				n.view.heard[node] = now
			}
		}
		for _, l := range c.cuts {
			n.view.cuts[l] = now.Add(-quietAfter)
		}
		if f := n.fitness(now); !slices.Equal(f.fit, ids(c.fit)) || !slices.Equal(f.unfit, ids(c.unfit)) {
			t.Errorf("%s: got %v; the servers are %v", name, f, ids([]string{"a", "b", "c"}))
		}
	}
}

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
