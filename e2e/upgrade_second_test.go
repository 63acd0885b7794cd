package e2e

import (
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// Until the last node is upgraded, a node may also go back, or copy the log of either program.
func TestRollingUpgradeFromTheSecondRelease(t *testing.T) {
	seed.Soak(t)
	t.Parallel()
	released, err := harness.BuildReleased(t.TempDir(), harness.SecondRelease)
	must(t, err)
	current, err := harness.Binary()
	must(t, err)
	c := harness.StartCluster(t, harness.ClusterOptions{Idle: true, Args: []string{"--set", "shutdown.timeout=2s"}})
	u := &upgrade{Cluster: c, t: t, released: released, current: current}
	n1, n2, n3 := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	for _, b := range c.Nodes {
		b.UseBinary(released)
	}
	must(t, c.Start())
	must(t, awaitSettled(c))
	for _, q := range []string{"a", "b"} {
		declare(t, openChannel(t, dialAMQP(t, n1)), q, nil)
	}
	load := startLoad(t, c, "orders")
	u.publish()
	restart := func(b *harness.Broker, binary string) {
		b.UseBinary(binary)
		must(t, b.Restart())
		u.publish()
	}
	restart(n1, current)
	u.replaceDisk(n1)
	restart(n1, released)
	restart(n1, current)
	restart(n2, current)
	u.replaceDisk(n3)
	restart(n3, current)
	expectConsumed(t, dialAMQP(t, n2), "a", u.sent)
	load.check(t, n3)
}
