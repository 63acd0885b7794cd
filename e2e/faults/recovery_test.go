package faults

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/internal/traffic"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// wantKept empties the queue "kept", which must have exactly these messages.
func wantKept(t *testing.T, b *harness.Broker, bodies []string) {
	t.Helper()
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	ds, err := ch.Consume("kept", "", true, false, false, false, nil)
	must(t, err)
	client.PublishConfirmed(t, client.DialAMQP(t, b), "kept", "new")
	for missing := append(slices.Clone(bodies), "new"); len(missing) > 0; {
		body := string(client.Next(t, ds).Body)
		i := slices.Index(missing, body)
		if i < 0 {
			t.Fatalf("%q was delivered, expected one of %q", body, missing)
		}
		missing = slices.Delete(missing, i, i+1)
	}
}

func TestManualRestoresASingleNode(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Alone: true, Env: []string{admin.SecretEnv}})
	bodies := traffic.PublishAndHold(t, b)
	o := admin.NewOperator(t, b)
	o.Fails(b, "polylog backup -http 127.0.0.1:15672 -secret wrong /backup/polylog", "http.secret as a bearer token")
	o.Fails(b, "polylog cluster recover /backup/polylog", "there is no directory")
	o.Follow("Make a backup")
	o.Fails(b, "polylog backup -http 127.0.0.1:15672 /backup/polylog", "is not empty")
	o.Fails(b, "polylog cluster recover /backup/polylog", "does not belong to a cluster")
	o.Fails(b, "polylog cluster recover /var/lib/polylog", "stop all nodes first")
	client.PublishConfirmed(t, client.DialAMQP(t, b), "kept", "after the backup")
	lost := admin.RegisterSchema(t, b, "lost")
	o.Fails(b, "polylog restore -data /var/lib/polylog /backup/polylog", "is not empty")
	o.Fails(b, "polylog restore -data /backup/polylog.new /var/lib/polylog", "is in use")
	o.Follow("Restore a single node")
	wantKept(t, b, bodies)
	fresh := admin.WantFreshSchemaID(t, b, lost)
	must(t, errors.Join(b.Stop(), b.Begin(), b.AwaitReady()))
	if id := admin.RegisterSchema(t, b, "following"); id != fresh+1 {
		t.Errorf("after an ordinary restart the id %d follows %d", id, fresh)
	}
}

func TestAPlainCopyGivesOutNoSchemaIDAgain(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Alone: true})
	copied := b.Dir + ".copy"
	t.Cleanup(func() { os.RemoveAll(copied) })
	must(t, errors.Join(b.Stop(), os.CopyFS(copied, os.DirFS(b.Dir)), b.Begin(), b.AwaitReady()))
	if id := admin.RegisterSchema(t, b, "lost"); id != 1 {
		t.Errorf("after an ordinary restart the first id is %d", id)
	}
	must(t, errors.Join(b.Stop(), os.RemoveAll(b.Dir), os.CopyFS(b.Dir, os.DirFS(copied)), b.Begin(), b.AwaitReady()))
	admin.WantFreshSchemaID(t, b, 1)
}

func TestBrokerDoesNotStartEmptyAboveABackup(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Alone: true, Env: []string{admin.SecretEnv}})
	o := admin.NewOperator(t, b)
	o.Follow("Make a backup")
	must(t, errors.Join(b.Stop(), os.RemoveAll(b.Dir), os.Mkdir(b.Dir, 0o700), os.Rename(o.Backup, filepath.Join(b.Dir, "polylog"))))
	wantRefusal(t, b, filepath.Join(b.Dir, "polylog")+" holds a backup")
}

// listFiles describes all that is in a directory.
func listFiles(t *testing.T, dir string) (all []string) {
	must(t, filepath.Walk(dir, func(name string, info os.FileInfo, err error) error {
		if err == nil {
			all = append(all, fmt.Sprint(name, " ", info.Size(), " ", info.ModTime().UnixNano()))
		}
		return err
	}))
	return all
}

// The whole directory of a killed node has entries that only its replica holds.
func TestLookingChangesNothingAndAKilledNodesDirectoryIsABackup(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := harness.StartCluster(t, harness.ClusterOptions{})
	b := c.Nodes[2]
	bodies := traffic.PublishAndHold(t, b)
	for _, n := range c.Nodes {
		must(t, n.Kill())
	}
	o, before := admin.NewOperator(t, c.Nodes...), listFiles(t, b.Dir)
	o.Run(b, "polylog cluster recover /var/lib/polylog")
	o.Run(b, "polylog check /var/lib/polylog")
	if after := listFiles(t, b.Dir); !slices.Equal(before, after) {
		t.Errorf("the files were\n%s\nand are\n%s", strings.Join(before, "\n"), strings.Join(after, "\n"))
	}
	must(t, errors.Join(os.Rename(b.Dir, o.Backup), os.Mkdir(b.Dir, 0o700)))
	o.Follow("Restore a cluster")
	wantKept(t, c.Nodes[0], bodies)
}

func TestManualRecoversFromTwoLostDisks(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := harness.StartCluster(t, harness.ClusterOptions{})
	bodies := traffic.PublishAndHold(t, c.Nodes[1])
	for _, b := range c.Nodes {
		must(t, b.Kill())
		if b != c.Nodes[1] {
			must(t, errors.Join(os.RemoveAll(b.Dir), os.Mkdir(b.Dir, 0o700)))
		}
	}
	o := admin.NewOperator(t, c.Nodes...)
	o.Survivors = c.Nodes[1:2]
	o.Follow("Recover from a lost majority")
	wantKept(t, c.Nodes[0], bodies)
	admin.WantFreshSchemaID(t, c.Nodes[1], 1) // the lost disks might have had a first schema
	must(t, c.AwaitEqual(patience))
}

// All logs are left, and one is far behind. Afterwards a directory from before is put back.
func TestManualRecoversFromLostVoters(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	c := harness.StartCluster(t, harness.ClusterOptions{})
	load, behind := traffic.StartLoad(t, c, "orders"), c.Nodes[0]
	must(t, behind.Stop())
	load.AwaitMore(t, 200)
	for _, b := range c.Nodes[1:] {
		must(t, errors.Join(b.Kill(), os.RemoveAll(filepath.Join(b.Dir, "order"))))
	}
	o := admin.NewOperator(t, c.Nodes...)
	o.Survivors = c.Nodes
	o.Follow("Recover from a lost majority")
	must(t, behind.Stop())
	exchangeDirs(t, behind.Dir, behind.Dir+".old")
	wantRefusal(t, behind, "an empty")
	exchangeDirs(t, behind.Dir, behind.Dir+".old")
	wantWhole(t, c, load)
}

// The operator has first tried what mends one lost disk, and started both nodes with empty ones.
func TestManualRecoversAfterEmptyNodesWereStarted(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	c := harness.StartCluster(t, harness.ClusterOptions{})
	bodies := traffic.PublishAndHold(t, c.Nodes[0])
	for _, b := range c.Nodes[1:] {
		must(t, errors.Join(b.Kill(), os.RemoveAll(b.Dir)))
	}
	must(t, errors.Join(c.Nodes[1].Begin(), c.Nodes[2].Begin()))
	await(t, "the advice", func() error {
		if log := c.Nodes[1].Log(); !regexp.MustCompile(`(?s)"ready".*polylog cluster recover`).MatchString(log) {
			return errors.New(log)
		}
		return nil
	})
	must(t, errors.Join(c.Nodes[1].Kill(), c.Nodes[2].Kill())) // they wait, or are ending with status 1
	o := admin.NewOperator(t, c.Nodes...)
	o.Survivors = c.Nodes[:1]
	o.Follow("Recover from a lost majority")
	wantKept(t, c.Nodes[2], bodies)
}

func TestManualRestoresACluster(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	c := harness.StartCluster(t, harness.ClusterOptions{Env: []string{admin.SecretEnv}})
	load := traffic.StartLoad(t, c, "orders")
	bodies := traffic.PublishAndHold(t, c.Nodes[0])
	o := admin.NewOperator(t, c.Nodes...)
	o.Follow("Make a backup")
	load.Stop()
	client.PublishConfirmed(t, client.DialAMQP(t, c.Nodes[0]), "kept", "after the backup")
	o.Follow("Restore a cluster")
	wantKept(t, c.Nodes[1], bodies)
	must(t, c.AwaitEqual(patience))
}
