// The command manual runs the shell sessions that the manual shows, and compares their output:
// `make conformance` calls it. scripts/clients.sh installs the clients that they use.
//
// A session is the indented lines of a page that begin with "$ ", each followed by its output. The
// commands run as they stand there, except that they get the free ports of a broker of their own.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
)

var pages = []string{"README.md", "docs/moving.md"}

// patience bounds a command, and the wait for the output of one that only looks.
const patience = time.Minute

// onlyLooks matches the commands that are repeated until their output is right. They change nothing,
// and show the effects of acknowledgements and of background work, for which no client waits.
var onlyLooks = regexp.MustCompile(`^polylog (topic|group) (show|list)\b`)

func main() {
	failed := 0
	for _, page := range pages {
		if err := follow(page); err != nil {
			failed++
			fmt.Printf("FAIL  %s: %v\n", page, err)
		} else {
			fmt.Printf("pass  %s: its commands print what it shows\n", page)
		}
	}
	fmt.Printf("%d passed, %d failed\n", len(pages)-failed, failed)
	if failed > 0 {
		os.Exit(1)
	}
}

// step is a command with the output that the page shows.
type step struct{ command, output string }

func parse(page string) (steps []step) {
	inSession := false
	for line := range strings.Lines(page) {
		text, indented := strings.CutPrefix(line, "    ")
		command, isCommand := strings.CutPrefix(text, "$ ")
		switch {
		case !indented:
			inSession = false
		case isCommand:
			steps, inSession = append(steps, step{command: strings.TrimSpace(command)}), true
		case inSession:
			steps[len(steps)-1].output += text
		}
	}
	return steps
}

// shell is the state of a session.
type shell struct {
	env    []string
	broker *harness.Broker
}

func follow(page string) (err error) {
	root, err := harness.Root()
	if err != nil {
		return err
	}
	text, err := os.ReadFile(filepath.Join(root, page))
	if err != nil {
		return err
	}
	var sh shell
	defer func() {
		if sh.broker != nil {
			err = errors.Join(err, sh.broker.Close())
		}
	}()
	for _, s := range parse(string(text)) {
		if err := sh.perform(s); err != nil {
			return fmt.Errorf("$ %s\n%w", s.command, err)
		}
	}
	if sh.broker == nil {
		return errors.New("it shows no session that starts a broker")
	}
	return nil
}

func (sh *shell) perform(s step) error {
	if variable, ok := strings.CutPrefix(s.command, "export "); ok {
		sh.env = append(sh.env, variable)
		return nil
	}
	if flags, ok := strings.CutPrefix(s.command, "polylog serve"); ok {
		return sh.serve(strings.TrimSuffix(flags, "&"))
	}
	if sh.broker == nil {
		return errors.New("no broker runs yet")
	}
	if onlyLooks.MatchString(s.command) {
		return harness.Await(patience, "the output that the page shows", func() error { return sh.check(s) })
	}
	return sh.check(s)
}

func (sh *shell) serve(flags string) error {
	words, err := exec.Command("bash", "-c", `for word in `+flags+`; do printf '%s\0' "$word"; done`).Output()
	if err != nil {
		return err
	}
	args := strings.FieldsFunc(string(words), func(r rune) bool { return r == 0 })
	sh.broker, err = harness.Launch(harness.Options{Args: args, Env: sh.env})
	return err
}

// addressed holds shell functions that give each tool the broker's address.
const addressed = `
polylog() { "$POLYLOG" "$@" -http "$HTTP"; }
for tool in amqp-declare-queue amqp-publish amqp-get amqp-consume; do
	eval "$tool() { command $tool --url amqp://\$AMQP \"\$@\"; }"
done
for tool in mosquitto_pub mosquitto_sub; do
	eval "$tool() { command $tool -h 127.0.0.1 -p \$MQTT_PORT \"\$@\"; }"
done
set -o pipefail
`

func (sh *shell) check(s step) error {
	binary, err := harness.Binary()
	if err != nil {
		return err
	}
	b := sh.broker
	_, mqttPort, err := net.SplitHostPort(b.MQTT)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-c", addressed+strings.ReplaceAll(s.command, "127.0.0.1:9092", b.Kafka))
	cmd.Env = append(append(os.Environ(), sh.env...), "POLYLOG="+binary, "HTTP="+b.HTTP, "AMQP="+b.AMQP, "MQTT_PORT="+mqttPort)
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	if err != nil || strings.TrimSpace(string(out)) != strings.TrimSpace(s.output) {
		return fmt.Errorf("%w; it printed\n%sand the page shows\n%s", cmp.Or(err, errors.New("the output differs")), out, s.output)
	}
	return nil
}
