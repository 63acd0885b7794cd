package amqp

import (
	"testing"

	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestMain(m *testing.M) {
	sim.All(m, sim.RealTime{
		"TestLargeBodiesReuseTheirBuffers": "it counts allocations, and a simulated socket copies all bytes",
	})
}
