package cluster

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/polylog-broker/polylog/cluster/internal/natsd"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

func TestToleranceIsThatOfTheWeakestMajority(t *testing.T) {
	t.Parallel()
	type scene struct {
		Status
		stream   *jetstream.StreamInfo
		copy3    *jetstream.PeerInfo
		voters   map[natsd.VoterID]string
		embedded bool
	}
	const behind = "2 of 3 copies of the replicated log are up to date, 2 needed; missing: n3-s"
	for name, c := range map[string]struct {
		change   func(s *scene)
		failures int
		reason   string
	}{
		"all is well":           {func(*scene) {}, 1, "3 of 3 nodes are live, 2 needed"},
		"a node is silent":      {func(s *scene) { s.Members[1].SilentMillis = 3000 }, 0, "live, 2 needed; missing: n2"},
		"a node catches up":     {func(s *scene) { s.Members[1].Live = false }, 0, "live, 2 needed; missing: n2"},
		"a node shuts down":     {func(s *scene) { s.Members[1].Phase = "stopping" }, 0, "live, 2 needed; missing: n2"},
		"a dead voter":          {func(s *scene) { s.voters["id"] = "" }, 0, "3 of 4 voting servers are heard, 3 needed; missing: id"},
		"entries are in flight": {func(s *scene) { s.copy3.Current, s.copy3.Lag = false, 5 }, 1, "3 of 3 copies"},
		"a copy is far behind":  {func(s *scene) { s.copy3.Current, s.copy3.Lag = false, 5000 }, 0, behind},
		"a copy was never seen": {func(s *scene) { s.copy3.Current, s.copy3.Active = false, 0 }, 0, behind},
		"a copy is silent":      {func(s *scene) { s.copy3.Active = 5 * time.Second }, 0, behind},
		"a copy is paused":      {func(s *scene) { s.Members[2].paused = true }, 0, behind},
		"a copy has no name":    {func(s *scene) { s.copy3.Name, s.copy3.Offline = "id "+string(natsd.VoterOf("n3-s")), true }, 0, behind},
		"a voter has no name":   {func(s *scene) { s.voters[natsd.VoterOf("n2-s")], s.Members[1].SilentMillis = "", 3000 }, 0, "heard, 2 needed; missing: n2-s"},
		"one copy":              {func(s *scene) { s.stream.Cluster = nil }, 0, "1 of 1 copies"},
		"an election":           {func(s *scene) { s.stream.Cluster.Leader = "" }, 0, "no leader"},
		"no answer":             {func(s *scene) { s.stream = nil }, 0, "does not answer"},
		"writes are refused":    {func(s *scene) { s.Unavailable = "stuck" }, 0, "takes no writes"},
		"an outside NATS":       {func(s *scene) { s.embedded, s.Members[1].Live = false, false }, 1, "2 of 3 nodes are live, 1 needed"},
	} {
		s := scene{embedded: true, voters: map[natsd.VoterID]string{}, copy3: &jetstream.PeerInfo{Name: "n3-s", Current: true, Active: time.Millisecond}}
		s.stream = &jetstream.StreamInfo{Cluster: &jetstream.ClusterInfo{Leader: "n1-s", Replicas: []*jetstream.PeerInfo{{Current: true}, s.copy3}}}
		for _, node := range []string{"n1", "n2", "n3"} {
			s.Members = append(s.Members, MemberStatus{Member: Member{Name: node, Server: node + "-s", Live: true}})
			s.voters[natsd.VoterOf(node+"-s")] = node + "-s"
		}
		c.change(&s)
		got := toleranceOf(&s.Status, s.stream, s.voters, s.embedded)
		if got.Failures != c.failures || !strings.Contains(strings.Join(got.Reasons, "\n"), c.reason) {
			t.Errorf("%s: got %+v, want %d because of %q", name, got, c.failures, c.reason)
		}
	}
}

func TestANodeThatShutsDownOrStartsDoesNotCount(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := newTrio(t)
	c.goneAfter = time.Minute
	c.start()
	first, last := c.nodes[0].n, c.nodes[2].n
	seed.Await(t, "a tolerated failure", func() bool { return first.Stats().Tolerates == 1 })
	must(t, last.Withdraw(t.Context()))
	seed.Await(t, "the end of the tolerance", func() bool {
		return first.Stats().Tolerates == 0 && first.memberStatuses()[2].Phase == "stopping"
	})
	seed.Await(t, "the beat of a new process", func() bool {
		first.receiveHeartbeat(&beat{Node: c.nodes[1].name})
		return first.memberStatuses()[1].Phase == "starting"
	})
}

// NATS pauses a replica in this way while it fetches the entries before a snapshot.
func TestAPausedReplicaIsBehindAndHasAShortOrderTrimmed(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := newTrio(t)
	c.start()
	awaitAll := func(failures int, behind ...string) {
		for _, m := range c.nodes {
			c.await(m.name+" has behind: "+strings.Join(behind, ""), func() bool {
				st := m.n.Status(t.Context())
				return st.Tolerates.Failures == failures && slices.Equal(st.Order.Behind, behind)
			})
		}
	}
	awaitAll(1)
	c.nodes[0].put("before", nil)
	c.equal()
	last := c.nodes[0].n.replicated.last.Load()
	c.nodes[0].put("after", nil)
	for _, m := range c.nodes {
		for _, group := range natsd.RaftGroups(m.p.b.srv) {
			if strings.HasPrefix(group.Group(), "S-") && group.PauseApply() == nil { // a leader refuses
				awaitAll(0, m.p.b.name)
				c.await("the entries that could hold it up are gone", func() bool {
					return m.n.Status(t.Context()).Order.First >= last
				})
				group.ResumeApply()
				awaitAll(1)
				return
			}
		}
	}
	t.Error("no replica could be paused")
}
