package e2e

import (
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// A node that serves a deleted vhost would confirm messages that the deletion then takes.
func TestAVhostIsDeletedOnlyWhenNoNodeHasItInItsSettings(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterOptions{Env: []string{`POLYLOG_VHOSTS=[/, "a,b"]`}})
	restartWithoutIt := func(nodes ...*harness.Broker) {
		for _, b := range nodes {
			b.Setenv("POLYLOG_VHOSTS", "[/]")
			must(t, b.Restart())
			must(t, awaitSettled(c))
		}
	}
	loginSays(t, c.Nodes[0], "topic create orders -vhost a,b", 0)

	restartWithoutIt(c.Nodes[0])
	loginSays(t, c.Nodes[0], "vhost delete a,b", 1, "is defined in the settings of n")

	restartWithoutIt(c.Nodes[1:]...)
	loginSays(t, c.Nodes[2], "vhost delete a,b", 0, "deleted vhost")
}
