package tiering

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

const frequentSnapshots = "POLYLOG_TIER_SNAPSHOT_INTERVAL=1s"

func TestAClusterFailsOverToOneNodeAndBack(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	env := append(restorable(t.TempDir()), frequentSnapshots)
	c, standby := harness.StartCluster(t, harness.ClusterOptions{Env: env}), admin.StartStandby(t, env)
	s := fillSite(t, c.Nodes...)
	standby.AwaitCurrent()
	must(t, admin.Leader(t, c).Restart())
	standby.AwaitCurrent()
	epoch := leaderEpoch(t, c.Nodes[0])
	for _, b := range c.Nodes {
		must(t, errors.Join(b.Kill(), os.RemoveAll(b.Dir)))
	}
	if _, err := harness.Launch(harness.Options{Alone: true, Dir: standby.Dir, Env: env}); err == nil || !strings.Contains(err.Error(), "before you promote") {
		t.Fatalf("a broker on the directory of a running standby starts with %v", err)
	}
	standby.Kill()
	single := harness.Start(t, harness.Options{Alone: true, Dir: standby.Dir, Env: env})
	admin.LoginSays(t, single, "tier adopt -replace", 0)
	conn := client.DialAMQP(t, single)
	client.Declare(t, client.OpenChannel(t, conn), "interim", nil)
	client.PublishConfirmed(t, conn, "interim", "last")
	interim := leaderEpoch(t, single)

	admin.LoginSays(t, single, "tier snapshot", 0)
	must(t, single.Stop())
	admin.FollowOnce(t, env, c.Nodes[1].Dir)
	must(t, c.Start())
	admin.LoginSays(t, c.Nodes[0], "tier status", 0, "started from a standby")
	admin.LoginSays(t, c.Nodes[0], "tier adopt -replace", 0)
	s.restores = 2
	s.expectAll(c.Nodes[0])
	client.ExpectConsumed(t, client.DialAMQP(t, c.Nodes[2]), "interim", []string{"last"})
	if last := leaderEpoch(t, c.Nodes[0]); epoch >= interim || interim >= last {
		t.Errorf("the leader epochs are %d, %d and %d", epoch, interim, last)
	}
	admin.StartStandby(t, env).AwaitCurrent()
}

func leaderEpoch(t *testing.T, b *harness.Broker) int32 {
	c := kadm.NewClient(client.Kafka(t, b))
	defer c.Close()
	topics, err := c.ListTopics(t.Context(), "events")
	must(t, err)
	return topics["events"].Partitions[0].LeaderEpoch
}

func contentsOf(t *testing.T, dir string) map[string]string {
	all := map[string]string{}
	must(t, filepath.WalkDir(dir, func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		data, err := os.ReadFile(name)
		all[name] = string(data)
		return err
	}))
	return all
}

// The rehearsal has the primary's path, settings and write access.
func TestARehearsalChangesNeitherTheBucketNorARemoteBroker(t *testing.T) {
	t.Parallel()
	for _, restore := range []string{"tier restore", "tier restore -follow -once"} {
		t.Run(restore, func(t *testing.T) { rehearse(t, restore) })
	}
}

func rehearse(t *testing.T, restore string) {
	t.Parallel()
	sim.OrSoak(t)
	bucket, remote := t.TempDir(), harness.Start(t, harness.Options{Alone: true})
	there := client.DialAMQP(t, remote)
	env := append(restorable(bucket), frequentSnapshots, "POLYLOG_TIER_KEEP=1s", "POLYLOG_REMOTES="+remote.AMQP)
	b := harness.Start(t, harness.Options{Alone: true, Env: env})
	far := "amqp://guest:guest@" + remote.AMQP
	for queue, ends := range map[string][2]string{"in": {far, "amqp://"}, "out": {"amqp://", far}} {
		client.Declare(t, client.OpenChannel(t, there), queue, nil)
		client.Declare(t, client.OpenChannel(t, client.DialAMQP(t, b)), queue, nil)
		admin.CallAPI(t, b.HTTP, "PUT parameters/shovel/%2F/"+queue,
			fmt.Sprintf(`{"value":{"src-uri":%q,"dest-uri":%q,"src-queue":%[3]q,"dest-queue":%[3]q}}`, ends[0], ends[1], queue))
	}
	admin.LoginSays(t, b, "tier snapshot", 0)
	must(t, errors.Join(b.Stop(), os.RemoveAll(b.Dir)))
	client.PublishConfirmed(t, there, "in", "for the primary")
	before := contentsOf(t, bucket)

	if out, status := admin.RunCommand(t, harness.Command{Env: env, Args: append(strings.Fields(restore), b.Dir)}); status != 0 {
		t.Fatal(out)
	}
	admin.CheckLog(t, b)
	must(t, errors.Join(b.Start(), b.Restart()))
	here := client.DialAMQP(t, b)
	client.PublishConfirmed(t, here, "out", "a test")
	await(t, "both shovels to be refused", func() error {
		if text := admin.CallAPI(t, b.HTTP, "GET shovels", ""); strings.Count(text, "polylog tier adopt") < 2 {
			return errors.New(text)
		}
		return nil
	})
	admin.LoginSays(t, b, "tier snapshot", 1, "started from a standby")
	admin.LoginSays(t, b, "tier status", 0, "owner not this broker")
	time.Sleep(10 * time.Second) // every periodic task has a turn
	ch := client.OpenChannel(t, there)
	if in, out := client.Ready(t, ch, "in"), client.Ready(t, ch, "out"); in != 1 || out != 0 {
		t.Errorf("the remote queues have %d and %d messages", in, out)
	}
	if !maps.Equal(before, contentsOf(t, bucket)) {
		t.Error("the bucket has changed")
	}

	admin.LoginSays(t, b, "tier adopt -replace", 0)
	client.ExpectConsumed(t, here, "in", []string{"for the primary"})
	client.ExpectConsumed(t, there, "out", []string{"a test"})
}

func TestDelayedMessagesThatWereDueBeforeAFailoverAreFlagged(t *testing.T) {
	t.Parallel()
	sim.Only(t, seed.Of(t))
	env := []string{"POLYLOG_TIER_URL=" + t.TempDir()}
	b := harness.Start(t, harness.Options{Alone: true, Env: env})
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	client.Declare(t, ch, "jobs", nil)
	must(t, ch.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, amqp.Table{"x-delayed-type": "fanout"}))
	must(t, errors.Join(ch.QueueBind("jobs", "", "later", false, nil), ch.Tx()))
	for body, millis := range map[string]int32{"done": 5_000, "pending": 15_000} {
		must(t, ch.Publish("later", "", false, false, amqp.Publishing{Body: []byte(body), Headers: amqp.Table{"x-delay": millis}}))
	}
	must(t, ch.TxCommit())
	admin.LoginSays(t, b, "tier snapshot", 0)
	client.ExpectConsumed(t, client.DialAMQP(t, b), "jobs", []string{"done"})
	must(t, errors.Join(b.Kill(), os.RemoveAll(b.Dir)))
	admin.FollowOnce(t, env, b.Dir)
	must(t, b.Start())
	jobs, err := client.OpenChannel(t, client.DialAMQP(t, b)).Consume("jobs", "", false, false, false, false, nil)
	must(t, err)
	for _, body := range []string{"done", "pending"} {
		if d := client.Next(t, jobs); string(d.Body) != body || d.Redelivered != (body == "done") {
			t.Errorf("want the job %q, got %q with redelivered=%v", body, d.Body, d.Redelivered)
		}
	}
}
