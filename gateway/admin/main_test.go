package admin

import (
	"testing"

	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestMain(m *testing.M) {
	sim.All(m, sim.RealTime{
		"TestAClientOfHTTP10NoticesAResponseThatWasCutOff": "only a real TCP socket can be reset",
	})
}
