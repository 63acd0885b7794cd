package imports_test

import (
	"fmt"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestAMoveWithoutItsCommandIsAProblem(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"jobs": nil})
	awaitProblems := func(want float64) {
		t.Helper()
		await(t, "the problem import-stopped", func() error {
			n, err := admin.ReadMetric(j.b, `polylog_problems_by_kind{kind="import-stopped"}`)
			if err == nil && n != want {
				return fmt.Errorf("the node has %v of them, not %v", n, want)
			}
			return err
		})
	}
	const late = time.Minute + time.Second // of simulated time
	stop := j.join("")
	time.Sleep(late)
	awaitProblems(0)
	stop()
	time.Sleep(late)
	awaitProblems(1)
	defer j.join("")()
	awaitProblems(0)
}
