package cluster

import (
	"slices"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestACopyThatStaysUnplacedLeadsToAnElection(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := newTrio(t)
	c.start()
	n := c.nodes[0].n
	metaLeader := func() int {
		return slices.IndexFunc(c.nodes, func(m *member) bool { return m.p.b.srv.JetStreamIsLeader() })
	}
	var before int
	c.await("all nodes are live", func() bool {
		before = metaLeader()
		return before >= 0 && len(n.Live()) == 3
	})
	order := func(has, wants int) *jetstream.StreamInfo {
		return &jetstream.StreamInfo{
			Config:  jetstream.StreamConfig{Replicas: wants},
			Cluster: &jetstream.ClusterInfo{Replicas: make([]*jetstream.PeerInfo, has-1)},
		}
	}
	if n.replenish(order(3, 3), 1) != 0 || n.replenish(order(3, 5), 1) != 0 {
		t.Error("a copy counts as lacking although every node has one")
	}
	rounds := 0
	c.await("another server leads the meta group", func() bool {
		rounds = n.replenish(order(2, 3), rounds)
		now := metaLeader()
		return now >= 0 && now != before
	})
}
