package faults

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/traffic"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// awaitExit waits until a node has ended by itself, and checks its reason.
func awaitExit(t *testing.T, b *harness.Broker, says string) {
	t.Helper()
	await(t, b.Name+" to exit and say "+says, func() error {
		if log := b.Log(); !b.Ended() || !strings.Contains(log, says) {
			return errors.New(log)
		}
		return nil
	})
}

func awaitToleranceMetric(t *testing.T, b *harness.Broker, want float64) {
	t.Helper()
	await(t, "the metric of tolerated failures", func() error {
		got, err := admin.ReadMetric(b, "polylog_cluster_tolerated_failures")
		if err == nil && got != want {
			err = fmt.Errorf("it is %v, not %v", got, want)
		}
		return err
	})
}

func TestARemovedNodeThatWakesStaysOut(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := harness.StartCluster(t, harness.ClusterOptions{})
	first, hung := c.Nodes[0], c.Nodes[2]
	must(t, hung.Pause())
	awaitStatus(t, first, " gone ")
	await(t, "the removal", func() error {
		if out, status := admin.RunCluster(t, "remove", "-http", first.HTTP, hung.Name); status != 0 && !strings.Contains(out, "no node") {
			return errors.New(out)
		}
		return nil
	})
	awaitStatus(t, first, "2 of 2 voting")
	must(t, hung.Resume())
	awaitExit(t, hung, "node 'n3' was removed from the cluster")
	wantRefusal(t, hung, "was removed")
	if s, err := first.Status(); err != nil || len(s.Members) != 2 {
		t.Errorf("the members are %+v (%v)", s.Members, err)
	}
}

func TestAReplacedNodeThatWakesStaysOut(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := harness.StartCluster(t, harness.ClusterOptions{})
	first, hung := c.Nodes[0], c.Nodes[2]
	must(t, hung.Pause())
	awaitStatus(t, first, " gone ")
	successor, err := c.Aside(hung.Name)
	must(t, err)
	defer successor.Close() // only its start is of interest
	must(t, successor.Start())
	must(t, hung.Resume())
	awaitExit(t, hung, "this node was replaced")
	awaitToleranceMetric(t, first, 1)
	must(t, successor.Stop())
	wantRefusal(t, hung, "this node was replaced")
	must(t, successor.Start())
}

func TestWithoutAMajorityNothingIsRemovedAndTheAdviceIsToRecover(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := harness.StartCluster(t, harness.ClusterOptions{})
	first := c.Nodes[0]
	awaitToleranceMetric(t, first, 1)
	must(t, c.Nodes[2].Stop())
	awaitStatus(t, first, "stopped")
	awaitToleranceMetric(t, first, 0)
	must(t, c.Nodes[1].Kill())
	for _, name := range []string{"n3", "n2"} { // the first comes before the loss is noticed
		out, status := admin.RunCluster(t, "remove", "-http", first.HTTP, name)
		if status != 1 || !strings.Contains(out, "was not removed, because that needs a majority") {
			t.Errorf("the removal of %s ends with %d:\n%s", name, status, out)
		}
	}
	awaitStatus(t, first, " silent ")
	awaitStatus(t, first, "polylog cluster recover")
	if overview := admin.CallAPI(t, first.HTTP, "GET overview", ""); !strings.Contains(overview, "cluster recover") || strings.Contains(overview, "cluster remove") {
		t.Errorf("the overview advises otherwise:\n%s", overview)
	}
	must(t, c.Nodes[1].Begin())
	awaitStatus(t, first, "2 of 3 copies")
	must(t, c.Start())
	must(t, admin.AwaitSettled(c))
}

// The seeds are the first three nodes, as in the chart. The first still runs alone when the others
// start.
func TestOneNodeGrowsToFiveAtOnceAndGainsCopies(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := harness.StartCluster(t, harness.ClusterOptions{Idle: true})
	single := c.Nodes[0]
	single.Single(true)
	must(t, single.Start())
	bodies := traffic.PublishAndHold(t, single)
	for _, name := range []string{"n4", "n5"} {
		_, err := c.Add(name)
		must(t, err)
	}
	for _, b := range c.Nodes[1:] {
		must(t, b.Begin())
	}
	for _, b := range c.Nodes[1:] {
		awaitStatus(t, b, c.Seeds[0]+" is missing")
	}
	must(t, single.Stop())
	single.Single(false)
	must(t, c.Start())
	wantKept(t, c.Nodes[4], bodies)

	var holders []string
	for _, b := range c.Nodes {
		if copies, _ := filepath.Glob(filepath.Join(b.Dir, "order/jetstream/*/streams/*/msgs")); len(copies) > 0 {
			holders = append(holders, b.Name)
		}
	}
	awaitStatus(t, single, "copies are on: "+strings.Join(holders, ", ")+"\n")
	if overview := admin.CallAPI(t, single.HTTP, "GET overview", ""); len(holders) != 3 || !strings.Contains(overview, `"holders":["`+holders[0]) {
		t.Errorf("%q hold the copies, and the overview is:\n%s", holders, overview)
	}

	restartWith := func(b *harness.Broker, replicas string) {
		b.Setenv("POLYLOG_CLUSTER_REPLICAS", replicas)
		must(t, b.Restart())
	}
	for _, b := range slices.Backward(c.Nodes) {
		awaitStatus(t, single, " 3 copies")
		restartWith(b, "5")
	}
	awaitStatus(t, single, "copies are on: n1, n2, n3, n4, n5")
	awaitToleranceMetric(t, single, 2)
	restartWith(single, "3")
	awaitStatus(t, single, "cluster.replicas is 3, but the replicated log is set to 5 copies")
}
