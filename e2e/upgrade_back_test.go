package e2e

import (
	"slices"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/internal/traffic"
	"github.com/polylog-broker/polylog/e2e/syncgate"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// On slow disks the current nodes send their chunks in rounds, of which the fifth release knows
// nothing. Every mix of the two serves, and so does the release after all nodes were upgraded.
func TestRollingUpgradeAndBackOnSlowDisks(t *testing.T) {
	seed.Soak(t)
	gate, err := syncgate.Open()
	seed.Needs(t, "a seccomp listener", err)
	u := launchUpgrade(t, harness.FifthRelease, "a", "b", "crossing")
	must(t, client.OpenChannel(t, client.DialAMQP(t, u.Nodes[0])).QueueBind("crossing", "key", "amq.direct", false, nil))
	gate.Slow(10 * time.Millisecond)
	defer gate.Slow(0)
	loads := []*traffic.Load{traffic.StartLoad(t, u.Cluster, "orders"), traffic.StartLoad(t, u.Cluster, "payments")}
	u.publish()

	roll := func(binary string, nodes []*harness.Broker) {
		for _, b := range nodes {
			u.restart(b, 3, binary)
			must(t, admin.AwaitSettled(u.Cluster))
			for _, l := range loads { // the large messages of publish suspend the rounds
				l.AwaitMore(t, 100)
			}
			u.publish()
			u.crossNodes()
		}
	}
	roll(u.current, u.Nodes)
	// The release must also recover what a killed node of the current program has left.
	must(t, u.Nodes[2].Kill())
	u.Nodes[2].UseBinary(u.released)
	must(t, u.Nodes[2].Start())
	roll(u.released, slices.Concat(u.Nodes[2:], u.Nodes[:2]))

	client.ExpectConsumed(t, client.DialAMQP(t, u.Nodes[0]), "a", u.sent)
	for _, l := range loads {
		l.Check(t, u.Nodes[1])
	}
}
