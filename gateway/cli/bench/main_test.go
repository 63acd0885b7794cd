package bench

import (
	"testing"

	"github.com/polylog-broker/polylog/e2e/sim"
)

// realTime is filled by the files whose tests exist only on some systems.
var realTime = sim.RealTime{}

func TestMain(m *testing.M) { sim.All(m, realTime) }
