package imports_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// A client of Celery polls for a result, waits for one, has a task retried and pings the workers,
// wherever these are.
func TestRealRabbitMQMovesInWithCelerysDefaults(t *testing.T) {
	seed.Soak(t)
	_, there := startRabbitMQ(t)
	here := startPolylog(t)
	root, err := harness.Root()
	must(t, err)
	python := func(s side, line string) *command {
		cmd := exec.Command(filepath.Join(root, "bin", "clients", "celery56", "bin", "python"), strings.Fields(line)...)
		cmd.Dir, cmd.Env = filepath.Join(root, "e2e", "clients", "python"), append(os.Environ(), "BROKER="+s.amqp, "PYTHONDONTWRITEBYTECODE=1")
		return startProcess(t, cmd)
	}
	work := func(s side, name string) *command {
		return python(s, "-m celery -A moving_celery worker -c 1 -l info -n "+name).says(" ready.")
	}
	ask := func(s side, workers string) {
		t.Helper()
		python(s, "moving_celery.py "+workers).ends(0, "all is answered")
	}

	old := work(there, "old@shop")
	joiner := startJoiner(here, there).says(joined)
	ask(here, "old@shop")

	work(here, "new@shop")
	there.awaitReady("new@shop.celery.pidbox", 0)
	ask(there, "old@shop new@shop")

	old.signal(syscall.SIGTERM).ends(0)
	ask(there, "new@shop")

	joiner.stop()
	awaitLong(t, "the end of the move", func() error { // RabbitMQ's list of clients lags
		if output, status := here.run("import", "rabbitmq", there.http, "-finish", "-definitions=false"); status != 0 {
			return errors.New(output)
		}
		return nil
	})
	ask(here, "new@shop")
}
