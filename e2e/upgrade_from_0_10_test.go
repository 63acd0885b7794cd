package e2e

import (
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
)

func TestRollingUpgradeFromTheTenthRelease(t *testing.T) {
	upgradeWithDirectTopics(t, harness.TenthRelease)
}

// A cluster that uses no feature of revision 11 can roll back without preparation.
func TestRollingUpgradeAndRollbackToTheTenthRelease(t *testing.T) {
	upgradeAndRollBackTwice(t, harness.TenthRelease)
}
