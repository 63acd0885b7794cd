package imports_test

import (
	"testing"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/e2e/sim/polylog"
)

const patience = client.Patience

var must, await = client.Must, client.Await

var realTime = sim.RealTime{
	"TestTheUnitRunsTheCommandWithTheGuidesFile": "it runs a shell, and tests the handling of signals",
	"TestSwappedImageAdmitsNobodyNew":            "it runs containers",
}

func TestMain(m *testing.M) { polylog.All(m, realTime) }

// longPatience bounds the waits of the side-by-side scenes, which also run with real brokers and
// under kills.
const longPatience = 90 * time.Second

func awaitLong(t *testing.T, what string, condition func() error) {
	t.Helper()
	must(t, harness.Await(longPatience, what, condition))
}
