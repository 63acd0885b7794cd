package cluster

import (
	"testing"

	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestMain(m *testing.M) { sim.Main(m) }

// smallSegments spares each start of a node the reservation of 128 MiB, which costs more processor
// time than most tests do.
const smallSegments = 4 << 20
