package tiering

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/logstore/seed"
)

func TestTieredLogOpensInTheThirdReleaseOnlyWithoutObjects(t *testing.T) {
	seed.Soak(t)
	seed.Needs(t, "the git history", harness.FindRelease(harness.ThirdRelease))
	t.Parallel()
	released, err := harness.BuildReleased(t.TempDir(), harness.ThirdRelease)
	must(t, err)
	t.Run("one node", func(t *testing.T) {
		b := harness.Start(t, harness.Options{Alone: true, Env: restorable(t.TempDir())})
		leaveTheBucket(t, released, []*harness.Broker{b}, b.Start)
	})
	t.Run("three nodes", func(t *testing.T) {
		c := harness.StartCluster(t, harness.ClusterOptions{Env: append(restorable(t.TempDir()), harness.PlaintextNodes)})
		leaveTheBucket(t, released, c.Nodes, func() error {
			if err := c.Start(); err != nil {
				return err
			}
			return admin.AwaitSettled(c)
		})
	})
}

// leaveTheBucket moves records to the bucket, and then goes back to a release by the steps of
// docs/operate/upgrading.md.
func leaveTheBucket(t *testing.T, released string, nodes []*harness.Broker, start func() error) {
	stop := func() {
		for _, b := range nodes {
			must(t, b.Stop())
		}
	}
	b := nodes[0]
	write := func(value string) {
		client.Produce(t, client.Kafka(t, b), &kgo.Record{Topic: "clicks", Value: []byte(value)})
	}
	client.CreateTopic(t, b, "clicks", 1)
	write("remote")
	admin.AwaitMetric(t, "polylog_tier_objects", 1, nodes...)
	stop()
	for _, b := range nodes {
		expectRefusedAsNewer(t, released, b)
	}
	must(t, start())
	client.ExpectFetched(t, b, "clicks", 0, []string{"remote"})

	admin.CommandSays(t, b, "topic set clicks remote.storage.enable=false", 0)
	write("local")
	var upTo kadm.Offsets
	upTo.AddOffset("clicks", 0, 1, -1)
	deleted, err := kadm.NewClient(client.Kafka(t, b)).DeleteRecords(t.Context(), upTo)
	must(t, err)
	must(t, deleted.Error())
	admin.AwaitMetric(t, "polylog_tier_objects", 0, nodes...)
	stop()
	must(t, start())
	for _, b := range nodes {
		admin.AwaitAPI(t, b, "polylog/tier", `"unswept_objects":0`)
	}
	stop()
	for _, b := range nodes {
		b.RemoveTierEnv()
		b.UseBinary(released)
	}
	must(t, start())
	write("released")
	await(t, "all nodes to have the record", func() error {
		for _, b := range nodes {
			if _, end := client.Bounds(t, b, "clicks"); end[0] != 3 {
				return fmt.Errorf("the topic ends at %d on %s", end[0], b.Name)
			}
		}
		return nil
	})
	for _, b := range nodes {
		client.ExpectFetched(t, b, "clicks", 1, []string{"local", "released"})
	}
}

// expectRefusedAsNewer has a release serve and repair the log of a node that is stopped.
func expectRefusedAsNewer(t *testing.T, released string, b *harness.Broker) {
	t.Helper()
	current, err := harness.Binary()
	must(t, err)
	b.UseBinary(released)
	defer b.UseBinary(current)
	const reason = "checkpoint has version 2"
	if err := b.Start(); err == nil || !strings.Contains(err.Error(), reason) {
		t.Fatalf("the release starts on %s with %v", b.Name, err)
	}
	if text, err := exec.Command(released, "check", "-repair", b.Dir).CombinedOutput(); err == nil || !strings.Contains(string(text), reason) {
		t.Fatalf("the release repairs the log of %s with %v:\n%s", b.Name, err, text)
	}
}
