package faults

import (
	"errors"
	"maps"
	"os"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/traffic"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// startOutsideNATS starts a NATS server as docs/operate/cluster.md asks for one, and returns its
// URL.
func startOutsideNATS(t *testing.T) string { return admin.StartOutsideNATS(t, nil) }

func startClusterOn(t *testing.T, url string) *harness.Cluster {
	c := harness.StartCluster(t, harness.ClusterOptions{Idle: true, Env: append(harness.OutsideEnv(url), "POLYLOG_CLUSTER_NAME=shop")})
	for _, b := range c.Nodes {
		b.Single(true)
	}
	must(t, c.Start())
	return c
}

// No connection is closed, so NATS's client notices the outage only after cluster.gone_after.
func TestAnOutageOfAnOutsideNATSTakesNoNodeOut(t *testing.T) {
	t.Parallel()
	sim.Only(t, seed.Of(t))
	c := startClusterOn(t, startOutsideNATS(t))
	before, err := c.AwaitWhole(patience)
	must(t, err)
	var mends []func()
	for _, b := range c.Nodes {
		mends = append(mends, b.Host().Cut(sim.Clients())) // NATS runs there
	}
	time.Sleep(20 * time.Second)
	for _, mend := range mends {
		mend()
		time.Sleep(time.Second)
	}
	time.Sleep(10 * time.Second)
	if after, err := c.AwaitWhole(patience); err != nil || !maps.Equal(before, after) {
		t.Errorf("the epochs %v became %v (%v)", before, after, err)
	}
}

func TestManualRecoversOnAnOutsideNATS(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	url := startOutsideNATS(t)
	c := startClusterOn(t, url)
	survivor := c.Nodes[1]
	bodies := traffic.PublishAndHold(t, c.Nodes[0])
	must(t, c.AwaitEqual(patience))
	for _, b := range c.Nodes {
		if b != survivor {
			must(t, errors.Join(b.Kill(), os.RemoveAll(b.Dir)))
		}
	}
	must(t, survivor.Stop())

	admin.NewOperator(t, c.Nodes...).Run(survivor, "polylog cluster recover -apply /var/lib/polylog")
	conn, err := nats.Connect(url)
	must(t, err)
	defer conn.Close()
	js, err := jetstream.New(conn)
	must(t, err)
	must(t, js.DeleteStream(t.Context(), "POLYLOG_shop"))
	must(t, survivor.Start())
	must(t, c.Start())

	wantKept(t, c.Nodes[2], bodies)
	must(t, c.AwaitEqual(patience))
}
