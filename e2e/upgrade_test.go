package e2e

import (
	"fmt"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// upgrade is a cluster whose nodes run a release or the current program.
type upgrade struct {
	*harness.Cluster
	t                 *testing.T
	released, current string
	bucket            string
	sent              []string // to the queues a and b
}

// startUpgrade begins a soak test with three nodes that run a release and have these queues.
func startUpgrade(t *testing.T, release string, queues ...string) *upgrade {
	seed.Soak(t)
	t.Parallel()
	seed.Needs(t, "the git history", harness.FindRelease(release))
	released, err := harness.BuildReleased(t.TempDir(), release)
	must(t, err)
	current, err := harness.Binary()
	must(t, err)
	o := harness.ClusterOptions{Idle: true, Args: []string{"--set", "shutdown.timeout=2s"}}
	bucket := t.TempDir()
	o.Env = []string{admin.SecretEnv, harness.PlaintextNodes, "POLYLOG_TIER_URL=" + bucket, "POLYLOG_TIER_OBJECT_MIN=1"}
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
	return &upgrade{Cluster: c, t: t, released: released, current: current, bucket: bucket}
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

// restart stops a node, checks its log, and starts it with a program.
func (u *upgrade) restart(b *harness.Broker, binary string) {
	u.t.Helper()
	must(u.t, b.Stop())
	admin.CheckedLog(u.t, b)
	b.UseBinary(binary)
	must(u.t, b.Start())
}

// expectRefusal starts a stopped node with a program, which must end and say why.
func (u *upgrade) expectRefusal(b *harness.Broker, binary, says string) {
	u.t.Helper()
	b.UseBinary(binary)
	must(u.t, b.Begin())
	await(u.t, "the node to give up", func() error {
		if !b.Ended() || !strings.Contains(b.Log(), says) {
			return fmt.Errorf("it has not ended with %q", says)
		}
		return nil
	})
}
