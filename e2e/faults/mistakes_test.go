package faults

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/internal/traffic"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// busyCluster starts three nodes to which clients publish.
func busyCluster(t *testing.T) (*harness.Cluster, *traffic.Load) {
	c := harness.StartCluster(t, harness.ClusterOptions{})
	load := traffic.StartLoad(t, c, "orders")
	load.AwaitMore(t, 50)
	return c, load
}

// wantRefusal starts a node, which must say why it cannot join and exit with status 1.
func wantRefusal(t *testing.T, b *harness.Broker, says string) {
	t.Helper()
	err := b.Start()
	if err == nil || !strings.Contains(err.Error(), "exit status 1") || !strings.Contains(b.Log(), says) {
		t.Fatalf("%s should be refused with %q: %v", b.Name, says, err)
	}
}

// wantWhole starts the stopped nodes, restarts each node, and looks for every confirmed message.
func wantWhole(t *testing.T, c *harness.Cluster, load *traffic.Load) {
	t.Helper()
	must(t, c.Start())
	for _, b := range c.Nodes {
		must(t, admin.AwaitSettled(c))
		must(t, b.Restart())
	}
	load.AwaitMore(t, 50)
	load.Check(t, c.Nodes[2])
	must(t, c.AwaitEqual(patience))
}

// awaitStatus waits until `polylog cluster status` says something of a node.
func awaitStatus(t *testing.T, b *harness.Broker, says string) {
	t.Helper()
	await(t, "the status to say "+says, func() error {
		if out, _ := admin.RunCluster(t, "status", "-http", b.HTTP); !strings.Contains(out, says) {
			return errors.New(out)
		}
		return nil
	})
}

func exchangeDirs(t *testing.T, a, b string) {
	must(t, errors.Join(os.Rename(a, a+".x"), os.Rename(b, a), os.Rename(a+".x", b)))
}

const serveAlone = "POLYLOG_CLUSTER_SERVE_ALONE=true"

func TestMistakeOfServingADirectoryAlone(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	c, load := busyCluster(t)
	b := c.Nodes[2]
	must(t, b.Stop())
	line := []string{"serve", "--data", b.Dir, "--amqp", "127.0.0.1:0", "--kafka", "", "--mqtt", "", "--http", ""}
	if out, status := admin.RunCommand(t, harness.Command{Args: line}); status != 1 || !strings.Contains(out, "belongs to a cluster") {
		t.Fatalf("by default, the start ends with %d:\n%s", status, out)
	}
	alone := harness.Start(t, harness.Options{Alone: true, Dir: b.Dir, Env: []string{serveAlone}})
	bodies := traffic.PublishAndHold(t, alone)
	if !strings.Contains(alone.Log(), "log as a standalone broker") {
		t.Errorf("there is no warning:\n%s", alone.Log())
	}
	wantRefusal(t, b, "is in use by")
	must(t, alone.Stop())
	wantWhole(t, c, load)
	aside, _ := filepath.Glob(filepath.Join(b.Dir, "aside-log-*"))
	if len(aside) != 1 {
		t.Fatalf("set aside: %q", aside)
	}
	awaitStatus(t, b, aside[0])
	wantKept(t, harness.Start(t, harness.Options{Alone: true, Dir: aside[0]}), bodies)
}

func TestMistakeOfServingAllDirectoriesAlone(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	c, load := busyCluster(t)
	for _, b := range c.Nodes {
		must(t, b.Stop())
		must(t, harness.Start(t, harness.Options{Alone: true, Dir: b.Dir, Env: []string{serveAlone}}).Stop())
	}
	for _, b := range c.Nodes {
		must(t, b.Begin())
	}
	awaitStatus(t, c.Nodes[0], "no member can provide an intact copy")
	o := admin.NewOperator(t, c.Nodes...)
	o.Survivors = c.Nodes
	o.Follow("Recover from a lost majority")
	wantWhole(t, c, load)
}

func TestMistakeOfUsingANameTwice(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	c, load := busyCluster(t)
	for i := range 4 {
		twin, err := c.Aside("n1")
		must(t, err)
		if i == 0 { // a cloned machine
			must(t, errors.Join(c.Nodes[0].Stop(), os.CopyFS(twin.Dir, os.DirFS(c.Nodes[0].Dir)), c.Start()))
		}
		wantRefusal(t, twin, "another process is already running as node 'n1'")
		must(t, twin.Close())
	}
	wantWhole(t, c, load)
}

func TestMistakeOfExchangingDirectories(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	c, load := busyCluster(t)
	a, b := c.Nodes[1], c.Nodes[2]
	must(t, errors.Join(a.Stop(), b.Stop()))
	exchangeDirs(t, a.Dir, b.Dir)
	wantRefusal(t, a, "belongs to node 'n3'")
	wantRefusal(t, b, "belongs to node 'n2'")
	must(t, c.Nodes[0].Stop())
	exchangeDirs(t, a.Dir, b.Dir)
	wantWhole(t, c, load)
}

func asksForRecovery(b *harness.Broker) bool {
	_, err := b.Status()
	return err != nil && strings.Contains(err.Error(), "polylog cluster recover")
}

// These nodes are real, because a simulated one would stand still while its files are copied.
func TestMistakeOfRestoringCopiesOfRunningNodes(t *testing.T) {
	seed.Soak(t)
	t.Parallel()
	c, load := busyCluster(t)
	bodies := traffic.PublishAndHold(t, c.Nodes[0])
	for _, b := range c.Nodes {
		load.AwaitMore(t, 200)
		exec.Command("cp", "-R", b.Dir, b.Dir+".copy").Run() // files vanish meanwhile
	}
	load.Stop()
	for _, b := range c.Nodes {
		must(t, b.Stop())
		exchangeDirs(t, b.Dir, b.Dir+".copy")
	}
	for _, b := range c.Nodes {
		must(t, b.Begin())
	}
	waits := false // which happens if no copy fits the replicated log
	must(t, harness.Await(4*patience, "the nodes to serve, or to ask for a recovery", func() error {
		waits = !slices.ContainsFunc(c.Nodes, func(b *harness.Broker) bool { return !asksForRecovery(b) })
		if waits {
			return nil
		}
		return errors.Join(c.Nodes[0].Ready(), c.Nodes[1].Ready(), c.Nodes[2].Ready())
	}))
	if waits {
		o := admin.NewOperator(t, c.Nodes...)
		o.Survivors = c.Nodes
		o.Follow("Recover from a lost majority")
	}
	must(t, admin.AwaitSettled(c))
	wantKept(t, c.Nodes[0], bodies)
	wantWhole(t, c, traffic.StartLoad(t, c, "later"))
}

func TestMistakeOfGivingANodeOtherSettings(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	c, _ := busyCluster(t)
	b, err := c.Aside("n4", "POLYLOG_RETENTION_TIME=1h")
	must(t, err)
	defer b.Close() // only the warning is of interest
	must(t, b.Start())
	awaitStatus(t, c.Nodes[0], "retention.time differs")
	if !strings.Contains(b.Log(), "1h on n4") {
		t.Errorf("there is no warning:\n%s", b.Log())
	}
}

// A repair drops a damaged message, which the other nodes still have.
func TestMistakeOfRepairingAMembersLog(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	c, load := busyCluster(t)
	b, body := c.Nodes[2], "the disk damages this"
	conn := client.DialAMQP(t, b)
	client.Declare(t, client.OpenChannel(t, conn), "kept", nil)
	client.PublishConfirmed(t, conn, "kept", body)
	load.AwaitMore(t, 50)
	must(t, b.Stop())
	segments, _ := filepath.Glob(filepath.Join(b.Dir, "*.seg"))
	for _, name := range segments {
		content, err := os.ReadFile(name)
		must(t, err)
		must(t, os.WriteFile(name, bytes.ReplaceAll(content, []byte(body), bytes.ToUpper([]byte(body))), 0o600))
	}
	admin.NewOperator(t, b).Run(b, "polylog check -repair /var/lib/polylog")
	wantWhole(t, c, load)
	awaitStatus(t, b, "aside-log-")
	wantKept(t, b, []string{body})
}
