package e2e

import (
	"fmt"
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// The sixth release also has direct topics. Each program reads the packs that the other has written.
func TestRollingUpgradeFromTheSixthRelease(t *testing.T) {
	u := startUpgrade(t, harness.SixthRelease, "a", "b", "crossing", "sections")
	u.format = stubFormat
	offload := u.startOffloading()
	var kept, packed []string
	u.rollUnderLoad(func(restarted *harness.Broker) {
		offload(restarted)
		letter := fmt.Sprint("letter ", len(kept))
		kept = append(kept, letter)
		keepOneLetter(t, restarted, "failing", letter)
		u.crossNodesByAMQP10()
		packed = u.publishPacks(restarted, packed)
		must(t, u.AwaitEqual(patience))
		for _, reader := range u.Nodes {
			client.ExpectFetched(t, reader, "direct", 0, packed)
		}
	})
	conn := client.DialAMQP(t, u.Nodes[2])
	client.ExpectConsumed(t, conn, undelivered, kept)
	client.ExpectConsumed(t, conn, "direct", packed)
}
