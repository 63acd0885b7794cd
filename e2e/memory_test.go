package e2e

import (
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// memory returns the resident bytes of the broker's process.
func memory(t testing.TB, b *harness.Broker) int64 {
	u, err := b.Usage()
	if err != nil {
		t.Errorf("the memory of the broker: %v", err)
	}
	return u.Resident
}
