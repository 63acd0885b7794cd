package e2e

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/internal/traffic"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// awaitMismatch waits until the status of a node names a mismatch, and checks that it does not
// advise a recovery.
func awaitMismatch(t *testing.T, b *harness.Broker, says ...string) {
	t.Helper()
	await(t, b.Name+" to name the mismatch", func() error {
		out, _ := admin.RunCommand(t, harness.Command{Args: []string{"cluster", "status", "-http", b.HTTP}})
		for _, text := range says {
			if !strings.Contains(out, text) {
				return fmt.Errorf("it does not say %q: %s", text, out)
			}
		}
		if strings.Contains(out+b.Log(), "cluster recover") {
			t.Fatalf("%s advises a recovery:\n%s\n%s", b.Name, out, b.Log())
		}
		return nil
	})
}

func TestNodesNameAnotherTLSSettingOrSecretAndLoseNothing(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := harness.StartCluster(t, harness.ClusterOptions{Env: []string{harness.PlaintextNodes}})
	n1, n2, n3 := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	conn, bodies := client.DialAMQP(t, n1), client.Numbered("m", 10)
	client.Declare(t, client.OpenChannel(t, conn), "kept", nil)
	client.PublishConfirmed(t, conn, "kept", bodies...)
	restart := func(b *harness.Broker, tls, secret string) {
		b.Setenv("POLYLOG_CLUSTER_TLS", tls)
		b.Setenv("POLYLOG_CLUSTER_SECRET", secret)
		must(t, b.Stop())
		must(t, b.Begin())
	}

	restart(n3, "false", "another")
	awaitMismatch(t, n3, "has another cluster.secret")
	restart(n3, "true", harness.ClusterSecret)
	awaitMismatch(t, n3, "does not use TLS", "POLYLOG_CLUSTER_TLS=false")
	restart(n2, "true", "new")
	awaitMismatch(t, n1, "WRITES ARE REFUSED", "uses TLS, but this node has cluster.tls=false")
	if overview := admin.CallAPI(t, n1.HTTP, "GET overview", ""); !strings.Contains(overview, `"majority"`) || strings.Contains(overview, "recover") {
		t.Errorf("the problems lack the majority, or lead to a recovery: %s", overview)
	}
	restart(n1, "true", "new")
	awaitMismatch(t, n3, "has another cluster.secret or cluster.name")
	restart(n3, "true", "new")
	must(t, c.AwaitReady())
	client.ExpectConsumed(t, client.DialAMQP(t, n3), "kept", bodies)
	await(t, "the warning to end", func() error {
		if out, _ := admin.RunCommand(t, harness.Command{Args: []string{"cluster", "status", "-http", n1.HTTP}}); strings.Contains(out, "the node at") {
			return fmt.Errorf("it says %s", out)
		}
		return nil
	})
}

// The steps are those of the upgrade guide, except that the first node misses the first one.
func TestRollingUpgradeAndTheSwitchToTLSLoseNothing(t *testing.T) {
	u := startUpgrade(t, harness.LastRelease, "a", "b")
	load := traffic.StartLoad(t, u.Cluster, "orders")
	u.publish()
	first := u.Nodes[0]
	first.UseBinary(u.current)
	first.Setenv("POLYLOG_CLUSTER_TLS", "true")
	must(t, errors.Join(first.Stop(), first.Begin()))
	awaitMismatch(t, first, "POLYLOG_CLUSTER_TLS=false")
	load.AwaitMore(t, 100)
	first.Setenv("POLYLOG_CLUSTER_TLS", "false")
	for _, b := range u.Nodes {
		u.restart(b, u.current)
		load.AwaitMore(t, 100)
		u.publish()
	}
	for _, b := range u.Nodes {
		b.Setenv("POLYLOG_CLUSTER_TLS", "true")
		b.Setenv("POLYLOG_CLUSTER_SECRET", "never sent in plaintext")
		must(t, errors.Join(b.Stop(), b.Begin()))
	}
	must(t, u.AwaitReady())
	load.AwaitMore(t, 100)
	u.publish()
	client.ExpectConsumed(t, client.DialAMQP(t, first), "a", u.sent)
	load.Check(t, u.Nodes[1])
}
