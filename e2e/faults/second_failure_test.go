package faults

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// losses are the faults by which a node is lost.
var losses = []string{"kill", "isolate", "wipe", "fill"}

// TestClientsGoOnAfterASecondFailure loses one node, and another as soon as the cluster says that
// it can bear that. The clients and the checks are those of the chaos test.
func TestClientsGoOnAfterASecondFailure(t *testing.T) {
	seed.Soak(t)
	t.Parallel()
	const hold = 5 * time.Second // longer than a node takes to be declared gone
	for _, first := range losses {
		for _, second := range losses {
			t.Run(first+"_"+second, func(t *testing.T) {
				t.Parallel()
				if first != "fill" && second != "fill" { // only a real disk can be full
					sim.Test(t)
				}
				r := seed.Rand(t)
				nodes := r.Perm(3)
				chaosRun(t, r, script{
					{at: time.Second, hold: hold, kind: first, who: fmt.Sprint("n", 1+nodes[0]), alone: true},
					{at: time.Second + hold, hold: hold, kind: second, who: fmt.Sprint("n", 1+nodes[1]), alone: true},
				})
			})
		}
	}
}

// awaitStatusText waits until `polylog cluster status` prints all of the words.
func awaitStatusText(t *testing.T, b *harness.Broker, words ...string) {
	t.Helper()
	must(t, harness.Await(2*patience, fmt.Sprintf("the status to say %q", words), func() error {
		out, _ := admin.RunCluster(t, "status", "--http", b.HTTP)
		for _, w := range words {
			if !strings.Contains(out, w) {
				return errors.New(out)
			}
		}
		return nil
	}))
}

// Two nodes found a cluster, and a third makes it bear a failure. That node's disk is then full for
// a moment. Afterwards the cluster needs the node's vote.
func TestAThirdNodeCountsAlsoAfterItsDiskWasFull(t *testing.T) {
	seed.NeedsDisks(t, harness.SmallDisks())
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterOptions{Nodes: 2, DiskBytes: 128 << 20, Args: []string{"--set", "storage.segment_bytes=4MiB"}})
	first := c.Nodes[0]
	awaitStatusText(t, first, "can bear now: 0", "2 of 2 copies of the replicated log are up to date, 2 needed")
	third, err := c.Add("n3")
	must(t, err)
	must(t, third.Start())
	awaitStatusText(t, first, "can bear now: 1", "3 of 3 copies")

	free, err := third.FillDisk()
	must(t, err)
	defer free() // only a test that has failed needs this call
	await(t, "the node to say why it is not ready", func() error {
		written := admin.Writes(first)
		if err := third.Ready(); err == nil || !strings.Contains(err.Error(), "cannot store the replicated log") {
			return fmt.Errorf("it says %v, after a write that ended with %v", err, written)
		}
		return nil
	})
	awaitStatusText(t, third, "cannot store the replicated log")
	awaitStatusText(t, first, "can bear now: 0", "2 of 3 nodes are live, 2 needed; missing: n3")
	if !regexp.MustCompile(`"level":"error".*no space left`).MatchString(third.Log()) {
		t.Error("the full disk is not logged as an error")
	}
	must(t, free())
	must(t, admin.AwaitTolerance(1, c.Nodes...))

	must(t, first.Stop())
	must(t, harness.Await(2*patience, "a write without the first node", func() error { return admin.Writes(third) }))
}

// The order fills up behind a dead leader, long before that leader could be declared gone. It is
// then enlarged while the dead node is still away.
func TestAFullOrderIsNoSecondFailure(t *testing.T) {
	seed.Soak(t)
	t.Parallel()
	sim.Test(t)
	const limit, body = 64 << 20, 900 << 10
	settings := filepath.Join(t.TempDir(), "polylog.yaml")
	setLimit := func(bytes int) {
		must(t, os.WriteFile(settings, fmt.Appendf(nil, "cluster: {stream_bytes: %d, gone_after: 30s}\n", bytes), 0o600))
	}
	setLimit(limit)
	c := harness.StartCluster(t, harness.ClusterOptions{Args: []string{"--config", settings}})
	must(t, admin.AwaitTolerance(1, c.Nodes...))
	leader := rolesOf(t, c).leader
	b := c.Nodes[(leader+1)%len(c.Nodes)]
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	client.Declare(t, ch, "orders", nil)
	must(t, ch.Confirm(false))
	must(t, c.Nodes[leader].Kill())
	for range 2 * limit / body {
		must(t, harness.Await(2*patience, "a confirm", func() error {
			d, err := ch.PublishWithDeferredConfirm("", "orders", false, false, amqp.Publishing{Body: make([]byte, body)})
			if err == nil && !d.Wait() {
				err = errors.New("the message was refused")
			}
			return err
		}))
	}

	setLimit(4 * limit)
	must(t, b.Restart())
	await(t, "the larger limit", func() error {
		if out, _ := admin.RunCluster(t, "status", "--json", "--http", b.HTTP); !strings.Contains(out, fmt.Sprint(`"bytes_max": `, 4*limit)) {
			return errors.New(out)
		}
		return nil
	})
	must(t, c.Start())
	must(t, admin.AwaitTolerance(1, c.Nodes...))
	must(t, c.AwaitEqual(patience))
}
