package stream

import (
	"testing"

	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestMain(m *testing.M) {
	sim.All(m, sim.RealTime{
		"TestCutoffResetsTheConnection":          "a simulated socket has no reset",
		"TestWriterGivesUpAPeerThatTakesNothing": "it checks the write deadline of a real socket",
		"TestWritingAllocatesNothing":            "a simulated socket allocates for each write",
	})
}
