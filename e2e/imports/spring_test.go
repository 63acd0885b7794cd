package imports_test

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// A client of Spring AMQP gets a direct reply, and a broadcast by its AnonymousQueue, whether it
// moves before or after its server.
func TestRealRabbitMQMovesInWithSpringsDefaults(t *testing.T) {
	seed.Soak(t)
	for _, order := range [][]string{{"server", "client"}, {"client", "server"}} {
		t.Run(order[0]+" first", func(t *testing.T) { moveQuotes(t, order) })
	}
}

func moveQuotes(t *testing.T, order []string) {
	_, there := startRabbitMQ(t)
	here := startPolylog(t)
	root, err := harness.Root()
	must(t, err)
	folder := filepath.Join(root, "e2e", "clients", "spring")
	java := exec.Command("bash", filepath.Join(folder, "run.sh"), filepath.Join(folder, "Quotes.java"))
	input, err := java.StdinPipe()
	must(t, err)
	spring := startProcess(t, java)
	tell := func(line string) {
		t.Helper()
		_, err := fmt.Fprintln(input, line)
		must(t, err)
		spring.says("done: " + line)
	}
	var asked []string
	ask := func(when string) {
		t.Helper()
		tell("ask " + when)
		spring.says("answer: quote of " + when).says("heard: " + when)
		asked = append(asked, when)
	}
	succeed := func(args ...string) {
		t.Helper()
		awaitLong(t, fmt.Sprint(args), func() error {
			if output, status := here.run(args...); status != 0 {
				return errors.New(output)
			}
			return nil
		})
	}

	tell("server " + there.amqp)
	tell("client " + there.amqp)
	ask("before")
	joiner := startJoiner(here, there).says(joined)
	for _, service := range order {
		tell(service + " " + here.amqp)
		succeed("import", "status", "-may-move") // a new binding takes a look to cross
		ask(service + "-has-moved")
	}
	joiner.stop()
	succeed("import", "rabbitmq", there.http, "-finish", "-definitions=false") // RabbitMQ's list of clients lags
	ask("afterward")
	for _, when := range asked {
		if n := spring.count("heard: " + when); n != 1 {
			t.Errorf("the client has heard %q %d times", when, n)
		}
	}
}
