package history

import (
	"context"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/cluster"
	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// addFailovers draws each of these faults at most once, because the cluster must heal around them.
func (d *drawer) addFailovers(length time.Duration) {
	for _, name := range []string{"reset", "desert"} {
		if d.nodes > 1 && d.IntN(5) == 0 {
			d.addFault(name, between(d.Rand, 0, length))
		}
	}
	if d.nodes > 1 && d.IntN(4) > 0 { // few other faults last until a node that lives is expired
		at := between(d.Rand, 0, length)
		d.addFault("calm", at)
		d.addFault("calm", d.addFault("expire", at))
	}
	if d.nodes > 1 && d.IntN(2) == 0 {
		d.addFault("bind", between(d.Rand, 0, length))
	}
	d.sort()
}

// resetLinks is a firewall that resets a node's connections to the cluster for a moment. That is no
// reason to end any epoch.
func resetLinks(w *world, b *harness.Broker, hold time.Duration) {
	before, err := w.cluster.AwaitWhole(patience)
	w.must(err)
	for _, other := range otherNodes(w, b) {
		time.AfterFunc(hold, b.Host().Reset(other))
	}
	time.Sleep(hold + 3*time.Second) // NATS has connected again by then
	if after, err := w.cluster.AwaitWhole(patience); err != nil || !maps.Equal(before, after) {
		w.wrong("nodes", "after %v of resets, the epochs %v became %v (%v)", hold, before, after, err)
	}
}

// desert loses the leader of the replicated log for good, while one node catches up and the other
// restarts. Those two must take writes by themselves, before an empty node replaces the leader.
func desert(w *world, hold time.Duration) {
	leader := w.cluster.Nodes[0]
	if s, err := leader.Status(); err == nil {
		name, _, _ := strings.Cut(s.Order.Leader, "-")
		leader = w.victim(name)
	}
	returning, third := w.after(leader, 1), w.after(leader, 2)
	w.must(returning.Kill())
	time.Sleep(hold)
	w.must(third.Kill())
	returning.Host().Throttle(256 << 10)
	beginUntilSnapshot(w, returning)
	time.Sleep(rand.N(400 * time.Millisecond >> rand.IntN(5)))
	w.note("", "FAULT %s is lost while %s catches up", leader.Name, returning.Name)
	w.must(leader.Kill())
	w.must(os.RemoveAll(leader.Dir))
	returning.Host().Throttle(0)
	w.must(third.Begin())
	for _, b := range []*harness.Broker{third, returning} {
		v := w.operator(context.Background())
		w.await("stuck", resumeLimit, b.Name+" confirms a write without "+leader.Name, func() error {
			return within(2*time.Second, func(ctx context.Context) error {
				return probes["AMQP"](&visit{client: v.client, ctx: ctx, node: b})
			})
		})
	}
	w.must(leader.Begin())
}

// beginUntilSnapshot starts a node, and returns when its replica has got a snapshot whose messages
// it must fetch. After a short absence it gets none.
func beginUntilSnapshot(w *world, b *harness.Broker) {
	snapshots := func() []string {
		names, _ := filepath.Glob(filepath.Join(cluster.OrderDir(b.Dir), "jetstream/SYS/_js_/S-*/snapshots/*[0-9]"))
		return names
	}
	before := snapshots()
	w.must(b.Begin())
	for end := time.Now().Add(cueLimit); slices.Equal(before, snapshots()) && time.Now().Before(end); {
		time.Sleep(10 * time.Millisecond)
	}
}

func TestTwoNodesElectALeaderWhileOneCatchesUp(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	steps := mustParse(t, "for 2s; queue a; write a amqp; write a amqp; write a kafka; read a amqp; 1s+10s desert")
	for i := range uint64(3) {
		if o := (history{seed.Of(t) + i, 3, steps}).run(t.Context()); o.rule != "" {
			t.Fatal(o)
		}
	}
}
