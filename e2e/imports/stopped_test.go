package imports_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/sim"
)

func (j joinedSides) awaitProblems(kind string, want float64) {
	j.t.Helper()
	await(j.t, "the problem "+kind, func() error {
		n, err := admin.ReadMetric(j.b, `polylog_problems_by_kind{kind="`+kind+`"}`)
		if err == nil && n != want {
			return fmt.Errorf("the node has %v of them, not %v", n, want)
		}
		return err
	})
}

func TestAMoveWithoutItsCommandIsAProblem(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"jobs": nil})
	const late = time.Minute + time.Second // of simulated time
	stop := j.join("")
	time.Sleep(late)
	j.awaitProblems("import-stopped", 0)
	stop()
	time.Sleep(late)
	j.awaitProblems("import-stopped", 1)
	defer j.join("")()
	j.awaitProblems("import-stopped", 0)
}

func TestAnOutageIsALossForAnAutoDeleteQueue(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"jobs": nil})
	ch := j.there.channel()
	_, err := ch.QueueDeclare("news", true, true, false, false, nil)
	must(t, errors.Join(err, ch.QueueBind("news", "news.*", "events", false, nil)))
	j.there.work("news")
	j.there.work("jobs")
	stop := j.join("")
	j.mayMove("-queue news -wait 1m", 0)
	j.awaitProblems("import-loss", 0)
	stop()
	j.here.awaitQueues(false, "news")
	defer j.join("")()
	j.statusShows("queue news: its copy on one broker was deleted while no importer ran")
	j.awaitProblems("import-loss", 1)
}
