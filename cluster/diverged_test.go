package cluster

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
)

// The order's leader appends entries while it is alone. Dropping them one by one would take minutes.
func TestAFormerLeaderDropsItsUncommittedEntriesAtOnce(t *testing.T) {
	t.Parallel()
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

func TestSlowDisksPutOffTheSnapshotForAStuckFollower(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, slowNode string
		sync, observed time.Duration
		want           bool
	}{
		{"quick disks", "", 0, divergedAfter, true},
		{"a slow follower after one sync", "follower", 2 * time.Second, 2 * time.Second, false},
		{"a slow follower after many syncs", "follower", 2 * time.Second, time.Minute, true},
		{"a slow leader", "leader", 300 * time.Millisecond, time.Minute, true},
		{"a leader that would lose its lead", "leader", 2 * time.Second, time.Hour, false},
	} {
		disks := &slowDisks{hangsAfter: time.Minute}
		disks.note(c.slowNode, c.sync)
		if got := mayRescue(disks, "leader", c.observed); got != c.want {
			t.Errorf("%s: the leader may take a snapshot: %v", c.name, got)
		}
	}
}
