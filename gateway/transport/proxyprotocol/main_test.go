package proxyprotocol

import (
	"testing"

	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestMain(m *testing.M) {
	sim.All(m, sim.RealTime{
		"TestAHealthCheckIsNeitherServedNorReported": "the PROXY listener accepts only real TCP sockets",
	})
}
