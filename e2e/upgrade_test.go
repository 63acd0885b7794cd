package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/internal/traffic"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// testdata/released is the data directory that the first release left after a clean shutdown. It
// had got the messages "old 0" to "old 4" for the queues q0 and q1, and for q0 the acknowledgement
// of the first two. A Kafka client had produced "event 0" to "event 2" to the topic events.
func TestADirectoryOfTheFirstReleaseOpensAndGoesOn(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	must(t, os.CopyFS(dir, os.DirFS("testdata/released")))
	b := harness.Start(t, harness.Options{Alone: true, Dir: dir})
	conn := client.DialAMQP(t, b)
	bindFanout(t, conn, 2)
	publishVia(t, conn, "amq.fanout", "", nil, 1, client.Numbered("new", 3))
	must(t, b.Stop())
	if r := admin.CheckedLog(t, b); r.Format != 2 {
		t.Errorf("the log has format %d", r.Format)
	}
	must(t, b.Start())
	want := slices.Concat(client.Numbered("old", 5), client.Numbered("new", 3))
	client.ExpectFetched(t, b, "events", 0, client.Numbered("event", 3))
	client.ExpectFetched(t, b, "q0", 2, want[2:])
	client.ExpectConsumed(t, client.DialAMQP(t, b), "q1", want)
}

// upgrade is a cluster whose nodes run a release or the current program.
type upgrade struct {
	*harness.Cluster
	t                 *testing.T
	released, current string
	bucket            string   // "" if the release has no tiers
	format            int      // the newest that rollUnderLoad accepts in a log
	sent              []string // to the queues a and b
}

// startUpgrade begins a soak test with three nodes that run a release and have these queues.
func startUpgrade(t *testing.T, release string, queues ...string) *upgrade {
	seed.Soak(t)
	t.Parallel()
	return launchUpgrade(t, release, queues...)
}

// launchUpgrade is startUpgrade for a test that must run alone.
func launchUpgrade(t *testing.T, release string, queues ...string) *upgrade {
	seed.Needs(t, "the git history", harness.FindRelease(release))
	released, err := harness.BuildReleased(t.TempDir(), release)
	must(t, err)
	current, err := harness.Binary()
	must(t, err)
	o := harness.ClusterOptions{Idle: true, Args: []string{"--set", "shutdown.timeout=2s"}}
	if release != harness.FirstRelease { // the first release refuses this setting
		o.Env = []string{admin.SecretEnv}
	}
	o.Env = append(o.Env, harness.PlaintextNodes)
	bucket := ""
	if !slices.Contains([]string{harness.FirstRelease, harness.SecondRelease, harness.ThirdRelease}, release) { // these have no tiers
		bucket = t.TempDir()
		o.Env = append(o.Env, "POLYLOG_TIER_URL="+bucket, "POLYLOG_TIER_OBJECT_MIN=1")
	}
	c := harness.StartCluster(t, o)
	for _, b := range c.Nodes {
		b.UseBinary(released)
	}
	must(t, c.Start())
	must(t, admin.AwaitSettled(c))
	ch := client.OpenChannel(t, client.DialAMQP(t, c.Nodes[0]))
	for _, q := range queues {
		client.Declare(t, ch, q, nil)
	}
	return &upgrade{Cluster: c, t: t, released: released, current: current, bucket: bucket, format: 3}
}

// publish sends messages for two queues through each node, and reads all back from each.
func (u *upgrade) publish() {
	u.t.Helper()
	must(u.t, admin.AwaitSettled(u.Cluster))
	for _, b := range u.Nodes {
		texts := client.Bodies(fmt.Sprint(len(u.sent)), 30, 5000)
		publishVia(u.t, client.DialAMQP(u.t, b), "", "a", amqp.Table{"CC": []any{"b"}}, 1, texts)
		u.sent = append(u.sent, texts...)
	}
	must(u.t, u.AwaitEqual(patience))
	for _, b := range u.Nodes {
		client.ExpectFetched(u.t, b, "b", 0, u.sent)
	}
}

// restart stops a node, whose log must have this format, and starts it with a program.
func (u *upgrade) restart(b *harness.Broker, format int, binary string) {
	u.t.Helper()
	must(u.t, b.Stop())
	// Staged bytes do not survive cleaning, so a log of format 3 may return to format 2.
	if got := admin.CheckedLog(u.t, b).Format; got > format || got < min(format, 2) {
		u.t.Fatalf("the log of %s has format %d, want %d", b.Name, got, format)
	}
	b.UseBinary(binary)
	must(u.t, b.Start())
}

// replaceDisk has a node begin with a copy of another node's log.
func (u *upgrade) replaceDisk(b *harness.Broker) {
	u.t.Helper()
	await(u.t, "the order to be trimmed", func() error {
		s, err := b.Status()
		if err == nil && s.Order.First <= 1 {
			err = fmt.Errorf("it is %+v", s.Order)
		}
		return err
	})
	must(u.t, b.Stop())
	must(u.t, os.RemoveAll(b.Dir))
	must(u.t, b.Start())
	if !strings.Contains(b.Log(), "copied the log") {
		u.t.Fatalf("%s did not copy a log", b.Name)
	}
	await(u.t, "three current copies of the order", func() error {
		s, err := b.Status()
		if err == nil && (s.Order.Error != "" || len(s.Order.Behind) > 0) {
			err = fmt.Errorf("it is %+v", s.Order)
		}
		return err
	})
}

// expectRefusal starts a stopped node with the release, which must end and say why. Then it
// starts the node with the current program.
func (u *upgrade) expectRefusal(b *harness.Broker, says string) {
	u.t.Helper()
	b.UseBinary(u.released)
	must(u.t, b.Begin())
	await(u.t, "the release to give up", func() error {
		if !b.Ended() || !strings.Contains(b.Log(), says) {
			return fmt.Errorf("it has not ended with %q", says)
		}
		return nil
	})
	b.UseBinary(u.current)
	must(u.t, b.Start())
}

func TestRollingUpgradeFromTheFirstRelease(t *testing.T) {
	u := startUpgrade(t, harness.FirstRelease, "a", "b")
	c, released, current := u.Cluster, u.released, u.current
	n1, n2, n3 := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	load := traffic.StartLoad(t, c, "orders")
	u.publish()

	for _, b := range []*harness.Broker{n1, n2} {
		u.restart(b, 1, current)
		u.publish()
	}
	// The older program serves a quorum queue that a newer one has declared with priorities.
	client.Declare(t, client.OpenChannel(t, client.DialAMQP(t, n1)), "quorum", amqp.Table{"x-queue-type": "quorum"})
	client.PublishConfirmed(t, client.DialAMQP(t, n1), "quorum", "first")
	client.ExpectConsumed(t, client.DialAMQP(t, n3), "quorum", []string{"first"})
	u.replaceDisk(n3) // the older program reads a copy from a newer one
	u.publish()
	u.restart(n3, 1, current)

	// n3 misses the first shared batch, so the older program opens its log and meets it in the order.
	must(t, admin.AwaitSettled(c))
	must(t, n3.Stop())
	await(t, "writes without n3", func() error { return admin.Writes(n1) })
	publishVia(t, client.DialAMQP(t, n1), "", "a", amqp.Table{"CC": []any{"b"}}, 1, []string{"shared"})
	u.sent = append(u.sent, "shared")
	u.expectRefusal(n3, "a chunk of the order has version 2, this program knows 1; update this node")
	u.publish()

	const refusal = "segment has version 2, this program knows 1; use a newer polylog"
	must(t, n1.Stop())
	if text, err := exec.Command(released, "check", n1.Dir).CombinedOutput(); err == nil || !strings.Contains(string(text), refusal) {
		t.Errorf("check of the first release: %v\n%s", err, text)
	}
	u.expectRefusal(n1, refusal)
	u.publish()
	u.replaceDisk(n2)
	u.restart(n2, 2, current)
	u.publish()
	client.ExpectConsumed(t, client.DialAMQP(t, n2), "a", u.sent)
	load.Check(t, n3)
}

func TestADowngradableBrokerWritesNothingNew(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Args: []string{"--set", "storage.downgradable=true"}})
	conn := client.DialAMQP(t, b)
	client.Declare(t, client.OpenChannel(t, conn), "q", nil)
	client.PublishConfirmed(t, conn, "q", "m")
	must(t, b.Settle())
	if header := client.FetchAll(t, b, "q")[0].Headers[0]; header.Value[0]>>4 != 1 {
		t.Errorf("the first header is %q, which is not of version 1", header)
	}
	if err := trySettings(t, b, "q", "record.key=none"); err == nil || !strings.Contains(err.Error(), "storage.downgradable is off") {
		t.Errorf("a new setting gets %v", err)
	}
}
