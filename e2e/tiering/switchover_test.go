package tiering

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// promote starts a single node on the bucket's newest snapshot.
func promote(t *testing.T, env []string) *harness.Broker {
	dir := t.TempDir()
	admin.FollowOnce(t, env, dir)
	return harness.Start(t, harness.Options{Alone: true, Dir: dir, Env: env})
}

func awaitNotReady(t *testing.T, b *harness.Broker, reason string) {
	t.Helper()
	await(t, "the broker to report not ready", func() error {
		if out, status := admin.RunCommand(t, harness.Command{Args: []string{"ready", "-http", b.HTTP}}); status == 0 || !strings.Contains(out, reason) {
			return errors.New(out)
		}
		return nil
	})
}

func TestACleanStopUploadsASnapshotThatAnAdoptionKeeps(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	env := []string{"POLYLOG_TIER_URL=" + t.TempDir()}
	b := harness.Start(t, harness.Options{Alone: true, Env: env})
	conn := client.DialAMQP(t, b)
	client.Declare(t, client.OpenChannel(t, conn), "jobs", nil)
	admin.LoginSays(t, b, "tier snapshot", 0)
	admin.LoginSays(t, b, "tier retire", 1, "only a cluster")
	behind := promote(t, env)
	client.PublishConfirmed(t, conn, "jobs", "last")
	must(t, b.Stop())
	client.ExpectConsumed(t, client.DialAMQP(t, promote(t, env)), "jobs", []string{"last"})
	admin.LoginSays(t, behind, "tier adopt", 1, "may still be running")
	admin.LoginSays(t, behind, "tier adopt -replace", 0, "is newer than", "tier restore -snapshot")

	dir := t.TempDir()
	out, status := admin.RunCommand(t, harness.Command{Env: env, Args: []string{"tier", "restore", dir}})
	if status != 0 || !strings.Contains(out, "do not adopt the bucket") {
		t.Fatalf("restoring the newer snapshot prints %s", out)
	}
	rescue := harness.Start(t, harness.Options{Alone: true, Dir: dir, Env: env})
	client.ExpectConsumed(t, client.DialAMQP(t, rescue), "jobs", []string{"last"})
	admin.LoginSays(t, rescue, "tier snapshot", 1, "a standby or a snapshot") // that holds its links too
	must(t, rescue.Stop())
	must(t, client.ExpectText(rescue.Log(), "no final snapshot is uploaded"))
}

func TestARestoreOnlyWarnsIfTheRoundIsUnreadable(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	bucket := t.TempDir()
	env := []string{"POLYLOG_TIER_URL=" + bucket}
	b := harness.Start(t, harness.Options{Alone: true, Env: env})
	admin.LoginSays(t, b, "tier snapshot", 0)
	must(t, b.Stop())
	rounds, _ := filepath.Glob(filepath.Join(bucket, "*", "round"))
	if len(rounds) != 1 {
		t.Fatalf("the bucket has the rounds %q", rounds)
	}
	must(t, errors.Join(os.Rename(rounds[0], rounds[0]+".old"), os.Mkdir(rounds[0], 0o700)))
	var dirs []string
	for _, command := range []string{"tier restore", "tier restore -follow -once"} {
		dirs = append(dirs, t.TempDir())
		out, status := admin.RunCommand(t, harness.Command{Env: env, Args: append(strings.Fields(command), dirs[len(dirs)-1])})
		if status != 0 || !strings.Contains(out, "cannot check whether another broker") {
			t.Errorf("%s has the status %d, and prints %s", command, status, out)
		}
	}
	must(t, errors.Join(os.Remove(rounds[0]), os.Rename(rounds[0]+".old", rounds[0])))
	restored := harness.Start(t, harness.Options{Alone: true, Dir: dirs[0], Env: env})
	admin.LoginSays(t, restored, "tier snapshot", 1, "a standby or a snapshot") // that holds its links too
}

func TestARetiredClusterConfirmsNothingAfterItsSnapshot(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	bucket := t.TempDir()
	env := []string{"POLYLOG_TIER_URL=" + bucket}
	c := harness.StartCluster(t, harness.ClusterOptions{Env: env})
	conn := client.DialAMQP(t, c.Nodes[1])
	client.Declare(t, client.OpenChannel(t, conn), "jobs", nil)
	client.PublishConfirmed(t, conn, "jobs", "last")
	for _, step := range []string{"snapshot", "retire"} {
		admin.LoginSays(t, admin.Leader(t, c), "tier "+step, 0, "the bucket has a snapshot")
		out, status := admin.RunCommand(t, harness.Command{Env: env, Args: []string{"tier", "restore", "-follow", "-once", t.TempDir()}})
		if status != 0 || strings.Contains(out, "was not retired") != (step == "snapshot") {
			t.Errorf("after tier %s, the standby prints %s", step, out)
		}
	}
	if _, err := conn.Channel(); err == nil {
		t.Error("a client is still connected")
	}
	admin.LoginSays(t, c.Nodes[0], "user add late", 1, "retired")
	must(t, errors.Join(c.Nodes[2].Stop(), c.Nodes[2].Begin()))
	for _, b := range c.Nodes {
		awaitNotReady(t, b, "retired")
		if _, err := net.Dial("tcp", b.AMQP); err == nil {
			t.Errorf("%s accepts a connection", b.Name)
		}
	}
	other := harness.StartCluster(t, harness.ClusterOptions{})
	for _, b := range other.Nodes {
		must(t, errors.Join(b.Kill(), os.RemoveAll(b.Dir)))
		b.Setenv("POLYLOG_TIER_URL", bucket)
	}
	admin.FollowOnce(t, env, other.Nodes[0].Dir)
	must(t, other.Start())
	client.ExpectConsumed(t, client.DialAMQP(t, other.Nodes[1]), "jobs", []string{"last"})

	admin.LoginSays(t, c.Nodes[0], "tier adopt", 0)
	must(t, c.AwaitReady())
	client.ExpectConsumed(t, client.DialAMQP(t, c.Nodes[2]), "jobs", []string{"last"})
	out, _ := admin.RunCommand(t, harness.Command{Env: env, Args: []string{"tier", "restore", "-follow", "-once", t.TempDir()}})
	must(t, client.ExpectText(out, "was run after this snapshot")) // the snapshot still says "retired"

	admin.LoginSays(t, admin.Leader(t, c), "tier retire", 0)
	admin.LoginSays(t, other.Nodes[0], "tier adopt -replace", 0)
	admin.LoginSays(t, c.Nodes[0], "tier adopt", 1, "cannot cancel the switchover")
	admin.LoginSays(t, c.Nodes[0], "tier adopt -replace", 0)
	must(t, c.AwaitReady())
}

func TestAReplacedPrimaryStandsDown(t *testing.T) {
	t.Parallel()
	sim.Only(t, seed.Of(t))
	remote := harness.Start(t, harness.Options{Alone: true})
	env := []string{"POLYLOG_TIER_URL=" + t.TempDir(), frequentSnapshots, "POLYLOG_REMOTES=" + remote.AMQP}
	first, there := harness.Start(t, harness.Options{Alone: true, Env: env}), client.DialAMQP(t, remote)
	admin.CallAPI(t, first.HTTP, "PUT parameters/shovel/%2F/in",
		fmt.Sprintf(`{"value":{"src-uri":"amqp://guest:guest@%s","dest-uri":"amqp://","src-queue":"in","dest-queue":"in"}}`, remote.AMQP))
	time.Sleep(3 * time.Second) // the shovel connects, and a snapshot has it
	second := promote(t, env)
	admin.LoginSays(t, second, "tier adopt -replace", 0)
	awaitNotReady(t, first, "replaced this one")
	must(t, second.Stop())
	time.Sleep(2 * time.Second)
	client.PublishConfirmed(t, there, "in", "order")

	// The second one learns only at its start that it was replaced too.
	third := promote(t, env[:2])
	admin.LoginSays(t, third, "tier adopt -replace", 0)
	must(t, second.Begin())
	awaitNotReady(t, second, "replaced this one")
	time.Sleep(10 * time.Second)
	if n := client.Ready(t, client.OpenChannel(t, there), "in"); n != 1 {
		t.Fatal("a replaced primary has taken the remote message")
	}
	first.Setenv("POLYLOG_TIER_IGNORE_ADOPTION", "true")
	must(t, first.Restart())
	client.ExpectConsumed(t, client.DialAMQP(t, first), "in", []string{"order"})
}
