package cluster

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore"
)

// The replicated log's leader appends entries while it is alone. Dropping them one by one would
// take minutes.
func TestAFormerLeaderDropsItsUncommittedEntriesAtOnce(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	const entries = 100
	c := newTrio(t)
	c.start()
	var at int
	c.await("the order has a leader", func() bool {
		at = slices.IndexFunc(c.nodes, func(m *member) bool { return m.p.b.ledGroup().ID != "" })
		return at >= 0
	})
	former, others := c.nodes[at], &trio{t: t, nodes: slices.Delete(slices.Clone(c.nodes), at, at+1)}
	for _, m := range others.nodes {
		m.stop()
	}
	c.await("the leader has appended entries alone", func() bool {
		if err := former.p.b.nc.Publish(former.p.o.subject("order"), strayChunk(1)); err != nil {
			t.Fatal(err)
		}
		g := former.p.b.ledGroup()
		return g.ID == "" || g.PIndex >= g.Committed+entries
	})
	former.stop()

	others.start()
	n, written := others.nodes[0].n, 0
	c.await("the others have written more than that", func() bool {
		if _, err := n.store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.Put("k", nil)}}); err == nil {
			written++
		}
		return written > 2*entries
	})
	ctx, cancel := context.WithTimeout(t.Context(), 80*time.Second)
	defer cancel()
	if err := former.start(ctx); err != nil {
		t.Fatal(err)
	}
	c.await("the former leader's copy is up to date", func() bool {
		if ctx.Err() != nil {
			t.Fatalf("the status is still %+v", n.Status(t.Context()).Order)
		}
		order := n.Status(ctx).Order
		return order.Leader != "" && len(order.Behind) == 0
	})
}

func TestOnlyAStuckFollowerCostsASnapshot(t *testing.T) {
	t.Parallel()
	const slow, never = 2 * time.Second, time.Hour
	for _, c := range []struct {
		name, slowNode string
		sync, perEntry time.Duration
		want           bool
	}{
		{"a stuck follower", "", 0, never, true},
		{"a slow follower", "follower", slow, 3 * slow, false},
		{"a follower that is slow and stuck", "follower", slow, never, true},
		{"a stuck follower of a slow leader", "leader", slow / 8, never, true},
		{"a leader that would lose its lead", "leader", slow, never, false},
	} {
		var gone time.Duration
		w := followerWatch{node: "leader", disks: &slowDisks{hangsAfter: never}}
		w.group = func() server.RaftzGroup {
			peer := server.RaftzGroupPeer{LastSeen: "1s", LastReplicatedIndex: uint64(gone / c.perEntry)}
			return server.RaftzGroup{Committed: 1000, Peers: map[string]server.RaftzGroupPeer{"id": peer}}
		}
		got := false
		for began := time.Now(); gone < time.Minute && !got; gone += divergedAfter {
			w.disks.note(c.slowNode, c.sync)
			got = w.needsSnapshot(began.Add(gone))
		}
		if got != c.want {
			t.Errorf("%s: snapshot %v after %v", c.name, got, gone)
		}
	}
}
