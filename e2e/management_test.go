package e2e

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/gateway/cli"
)

// loginSays runs a command without the secret. Its standard input has the password "sesame".
func loginSays(t *testing.T, b *harness.Broker, line string, want int, words ...string) {
	t.Helper()
	must(t, checkLogin(t, b, line, want, words...))
}

func checkLogin(t *testing.T, b *harness.Broker, line string, want int, words ...string) error {
	var out bytes.Buffer
	env := cli.Env{Stdin: strings.NewReader("sesame\r\n"), Stdout: &out, Stderr: &out}
	ok := cli.Run(t.Context(), env, append(strings.Fields(line), "-http", b.HTTP)) == want
	flat := strings.Join(strings.Fields(out.String()), " ")
	for _, w := range words {
		ok = ok && strings.Contains(flat, w)
	}
	if !ok || strings.Contains(flat, "sesame") {
		return fmt.Errorf("polylog %s should end with %d and say %q:\n%s", line, want, words, &out)
	}
	return nil
}

// callAPI sends "METHOD path" as guest, and returns the answer. A refused change fails the test. A
// refused GET does not, so that a caller can wait for an object.
func callAPI(t *testing.T, address, request, body string) string {
	t.Helper()
	method, path, _ := strings.Cut(request, " ")
	req, err := http.NewRequestWithContext(t.Context(), method, "http://guest:guest@"+address+"/api/"+path, strings.NewReader(body))
	must(t, err)
	req.Header.Set("Content-Type", "application/json")
	res, err := http.DefaultClient.Do(req)
	must(t, err)
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil || method != http.MethodGet && res.StatusCode >= http.StatusMultipleChoices {
		t.Fatalf("%s: %d %s (%v)", request, res.StatusCode, text, err)
	}
	return string(text)
}

// Each step goes to another node than the one before.
func TestOperatorManagesAVhostThroughAnyNode(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	n := harness.StartCluster(t, harness.ClusterOptions{}).Nodes
	loginSays(t, n[0], "vhost add shop -default-queue-type quorum", 0)
	loginSays(t, n[1], "user add app -tags management", 0, "added user app", "Kafka clients on other machines must log in")
	loginSays(t, n[2], "user add app", 1, "exists")
	loginSays(t, n[0], "permission set app ^app ^app|^amq.default$ ^app -vhost shop", 0)
	loginSays(t, n[1], "user list", 0, "app management log")
	loginSays(t, n[2], "permission list app", 0, "app shop ^app")

	conn, err := amqp.Dial("amqp://app:sesame@" + n[0].AMQP + "/shop")
	must(t, err)
	closed := conn.NotifyClose(make(chan *amqp.Error, 1))
	ch := openChannel(t, conn)
	declare(t, ch, "app.jobs", nil)
	publishConfirmed(t, conn, "app.jobs", "a", "b")
	get(t, ch, "app.jobs")
	await(t, "the depths", func() error {
		return expectText(callAPI(t, n[1].HTTP, "GET queues/shop/app.jobs", ``), `"messages_ready":1`, `"messages_unacknowledged":1`, `"type":"quorum"`)
	})
	await(t, "all nodes", func() error {
		return expectText(callAPI(t, n[2].HTTP, "GET overview", ``)+callAPI(t, n[2].HTTP, "GET nodes/n1", ``), `"publish":2`, `"running":true`)
	})

	const app = " -user app -password-file - -vhost shop"
	loginSays(t, n[2], "topic create other -vhost shop", 0)
	loginSays(t, n[1], "queue peek app.jobs"+app, 0, "1 shown")
	loginSays(t, n[1], "topic create app.events"+app, 0)
	for _, line := range []string{
		"queue peek other", "queue drop other 0", "queue replay other 0", "queue redrive other", "queue pause other", "queue resume other",
		"move other -to-group app", "move app.jobs -to-group other", "topic create more", "topic set other retention.ms=1",
		"topic set app.events route.exchange=amq.topic", "topic bind app.events amq.topic", "topic unbind other amq.topic",
		"topic delete other", "topic tail other", "group reset other app.events -to 0",
	} {
		loginSays(t, n[1], line+app, 1, "refused for user 'app'")
	}

	file := filepath.Join(t.TempDir(), "definitions.json")
	loginSays(t, n[2], "export "+file, 0)
	loginSays(t, n[2], "vhost delete shop", 0)
	if e := arrival(t, closed); e == nil || e.Code != amqp.ConnectionForced {
		t.Errorf("the connection ended with %v", e)
	}
	loginSays(t, n[0], "import "+file, 0, "imported")
	loginSays(t, n[1], "topic list"+app, 0, "RECORDS app.jobs queue 1 delete 0")
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the export is %v, %v", info, err)
	}
}

func expectText(text string, parts ...string) error {
	for _, part := range parts {
		if !strings.Contains(text, part) {
			return fmt.Errorf("%s is not in %s", part, text)
		}
	}
	return nil
}
