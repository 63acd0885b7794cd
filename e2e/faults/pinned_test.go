package faults

import (
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestAClusterUsesItsPinnedRevision(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	c := harness.StartCluster(t, harness.ClusterOptions{Env: []string{"POLYLOG_STORAGE_PINNED_REVISION=10"}})
	await(t, "the pinned revision", func() error {
		out, _ := admin.RunCommand(t, harness.Command{Args: []string{"cluster", "status", "-json", "-http", c.Nodes[0].HTTP}})
		return client.ExpectText(out, `"revision": 10`)
	})
}
