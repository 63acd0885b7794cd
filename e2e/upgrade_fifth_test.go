package e2e

import (
	"fmt"
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// The fifth release also keeps undelivered messages, which must go on during the upgrade.
func TestRollingUpgradeFromTheFifthRelease(t *testing.T) {
	u := startUpgrade(t, harness.FifthRelease, "a", "b", "crossing", "sections")
	offload := u.startOffloading()
	var kept []string
	u.rollUnderLoad(func(restarted *harness.Broker) {
		offload(restarted)
		letter := fmt.Sprint("letter ", len(kept))
		kept = append(kept, letter)
		keepOneLetter(t, restarted, "failing", letter)
		u.crossNodesByAMQP10()
	})
	client.ExpectConsumed(t, client.DialAMQP(t, u.Nodes[2]), undelivered, kept)
}
