package e2e

import (
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
)

func TestRollingUpgradeFromTheLastRelease(t *testing.T) {
	upgradeWithDirectTopics(t, harness.LastRelease)
}

// A cluster that uses no feature of the latest revision can roll back without preparation.
func TestRollingUpgradeAndRollbackToTheLastRelease(t *testing.T) {
	upgradeAndRollBackTwice(t, harness.LastRelease)
}
