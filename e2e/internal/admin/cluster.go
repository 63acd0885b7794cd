package admin

import (
	"crypto/tls"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// RunCluster runs `polylog cluster` with arguments, and returns what it printed and its exit
// status.
func RunCluster(t testing.TB, args ...string) (out string, status int) {
	t.Helper()
	return RunCommand(t, harness.Command{
		Args: append([]string{"cluster"}, args...), Env: []string{"POLYLOG_CLUSTER_SECRET=" + harness.ClusterSecret},
	})
}

// AwaitSettled waits until a cluster has got over what had happened to it: all nodes are live
// members, each can put something into the order, and are so afterwards still. What was on its way
// when the nodes found each other again, such as that one of them is gone, is in the order then.
func AwaitSettled(c *harness.Cluster) error {
	deadline := time.Now().Add(2 * client.Patience)
	return harness.Await(2*client.Patience, "the cluster to settle", func() error {
		before, err := c.AwaitWhole(time.Until(deadline))
		if err != nil {
			return err
		}
		for _, b := range c.Nodes {
			if err := Writes(b); err != nil {
				return fmt.Errorf("%s does not write: %w", b.Name, err)
			}
		}
		after, err := c.AwaitWhole(time.Until(deadline))
		if err == nil && !maps.Equal(before, after) {
			err = fmt.Errorf("epochs %v became %v", before, after)
		}
		return err
	})
}

// Writes makes a node put something into the order.
func Writes(b *harness.Broker) error {
	conn, err := client.ConnectAMQP(b.AMQP)
	if err != nil {
		return err
	}
	defer conn.CloseDeadline(time.Now().Add(time.Second)) // it may be broken
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	name := "written-by-" + b.Name
	if _, err := ch.QueueDeclare(name, true, false, false, false, nil); err != nil {
		return err
	}
	_, err = ch.QueueDelete(name, false, false, false)
	return err
}

// AwaitTolerance waits until each of the nodes says that the cluster can bear this many failures.
func AwaitTolerance(failures int, nodes ...*harness.Broker) error {
	return harness.Await(2*client.Patience, fmt.Sprintf("the cluster to bear %d failures", failures), func() error {
		for _, b := range nodes {
			s, err := b.Status()
			if err != nil {
				return err
			}
			if s.Tolerates.Failures != failures {
				return fmt.Errorf("%s says %+v", b.Name, s.Tolerates)
			}
		}
		return nil
	})
}

// StartOutsideNATS runs a server for cluster.nats until the test ends, and returns its URL. The
// server uses TLS unless secure is nil.
func StartOutsideNATS(t *testing.T, secure *tls.Config) string {
	s, err := harness.StartNATS(t.TempDir(), secure)
	client.Must(t, err)
	t.Cleanup(func() { s.Shutdown(); s.WaitForShutdown() })
	return s.ClientURL()
}
