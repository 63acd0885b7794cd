package shell

import (
	"testing"

	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestMain(m *testing.M) {
	sim.All(m, sim.RealTime{
		"TestLinesRunAsInTheSystemsShell": "it compares its results with those of sh",
	})
}
