package e2e

import (
	"bytes"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/gateway/cli"
)

// polylogQueue runs `polylog queue` against a broker, and returns its output and exit status.
func polylogQueue(t *testing.T, b *harness.Broker, line string) (string, int) {
	var out bytes.Buffer
	args := slices.Insert(strings.Fields("queue "+line), 2, "-http", b.HTTP, "-secret", admin.Secret)
	status := cli.Run(t.Context(), cli.Env{Stdout: &out, Stderr: &out}, args)
	return out.String(), status
}

func queueSays(t *testing.T, b *harness.Broker, line string, want int, words ...string) {
	t.Helper()
	out, status := polylogQueue(t, b, line)
	if status != want || slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(out, w) }) {
		t.Fatalf("polylog queue %s should end with %d and say %q. It ends with %d:\n%s", line, want, words, status, out)
	}
}

func TestOperatorPeeksDropsAndRedrivesDeadLetters(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv}})
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	client.Declare(t, ch, "dead/&", nil)
	client.Declare(t, ch, "jobs", amqp.Table{
		"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead/&", "x-message-deduplication": true, "x-max-priority": 3,
	})
	must(t, ch.QueueBind("jobs", "mail.*", "amq.topic", false, nil))
	for i, body := range []string{"grün", "\xff\x00", "last"} {
		must(t, ch.Publish("amq.topic", "mail.send", false, false, amqp.Publishing{MessageId: body, Priority: uint8(i), Body: []byte(body)}))
		must(t, client.Get(t, ch, "jobs").Reject(false))
	}
	forged := amqp.Table{"x-death": []any{amqp.Table{"queue": "__claims"}}, "note": "\u009b2J\u202e"}
	client.ExpectEmpty(t, ch, "jobs")
	must(t, ch.Publish("", "dead/&", false, false, amqp.Publishing{Headers: forged}))
	if n := client.Ready(t, ch, "dead/&"); n != 4 {
		t.Fatalf("%d dead letters", n)
	}
	queueSays(t, b, "peek -count 2 -bytes 3 dead/&", 0, `"gr"`, `"/wA="`, `"reason":"rejected"`, `"priority":1`, "2 shown, more")
	queueSays(t, b, "peek -json -offset 2 -count 1 dead/&", 0, `"offset":2`, `"body":"last"`)
	queueSays(t, b, "peek -offset 3 dead/&", 0, `"\u009b2J\u202e"`)
	queueSays(t, b, "peek -json -offset 3 dead/&", 0, `"\u009b2J\u202e"`)
	queueSays(t, b, "drop dead/& 1", 0, "dropped")
	queueSays(t, b, "drop dead/& 1", 1, "does not exist")
	queueSays(t, b, "drop jobs 0", 1, "4 partitions")
	queueSays(t, b, "drop jobs", 2, "QUEUE OFFSET")
	queueSays(t, b, "peek absent", 1, "absent")
	queueSays(t, b, "redrive dead/&", 1, "moved 2", "1 because it is gone")
	for _, body := range []string{"last", "grün"} {
		if d := client.Get(t, ch, "jobs"); string(d.Body) != body || d.Exchange != "amq.topic" || d.RoutingKey != "mail.send" || d.Headers["x-death"] == nil {
			t.Errorf("want %s as it was published, got %+v", body, d)
		}
	}
	client.ExpectEmpty(t, ch, "jobs")
}

func TestAReplaySurvivesAKillAndIsNotSeenByKafka(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv}})
	client.CreateTopic(t, b, "events", 1)
	client.Produce(t, client.Kafka(t, b), &kgo.Record{Topic: "events", Value: []byte("once")})
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	d := client.Get(t, ch, "events")
	queueSays(t, b, "replay events 0", 1, "not acknowledged")
	must(t, d.Ack(false))
	must(t, ch.Close())
	queueSays(t, b, "replay events 0", 0, "ready again")
	must(t, b.Kill())
	must(t, b.Start())
	if d = client.Get(t, client.OpenChannel(t, client.DialAMQP(t, b)), "events"); !d.Redelivered || len(storedIn(t, b, "events")) != 1 {
		t.Errorf("got %+v, and the topic has %q", d, storedIn(t, b, "events"))
	}
}

func TestAKillDuringARedriveLosesAndDoublesNothing(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv}})
	conn := client.DialAMQP(t, b)
	ch, ids := client.OpenChannel(t, conn), client.Numbered("job", 10_000)
	client.Declare(t, ch, "dead", nil)
	client.Declare(t, ch, "jobs", amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	client.PublishConfirmed(t, conn, "jobs", ids...)
	deliveries, err := ch.Consume("jobs", "", false, false, false, false, nil)
	must(t, err)
	for range ids {
		must(t, client.Next(t, deliveries).Reject(false))
	}
	client.ExpectEmpty(t, ch, "jobs")
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		polylogQueue(t, b, "redrive dead") // it fails if the kill comes in time
	}()
	client.Next(t, deliveries)
	must(t, b.Kill())
	<-ended
	must(t, b.Start())
	queueSays(t, b, "redrive dead", 0)
	if found := storedIn(t, b, "jobs"); !slices.Equal(found, ids) || len(storedIn(t, b, "dead")) > 0 {
		t.Errorf("%d of %d messages are back, or in another order, or still dead", len(found), len(ids))
	}
}

func TestNoSecretOpensABrokerThatHasNone(t *testing.T) {
	t.Parallel()
	queueSays(t, harness.Start(t, harness.Options{}), "peek q", 1, "set http.secret")
}

func TestQueueCallsRefuseStrangersAndBadInput(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv}})
	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, "q", nil)
	client.Declare(t, ch, "stream", amqp.Table{"x-queue-type": "stream"})
	_, err := ch.QueueDeclare("private", false, false, true, false, nil)
	must(t, err)
	client.PublishConfirmed(t, conn, "q", "confidential")
	client.PublishConfirmed(t, conn, "stream", "confidential")
	expect := func(want int, call string, change func(*http.Request)) {
		t.Helper()
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+b.HTTP+"/queue/"+call, nil)
		must(t, err)
		req.Header.Set("Authorization", "Bearer "+admin.Secret)
		change(req)
		res, err := http.DefaultClient.Do(req)
		must(t, err)
		body, err := io.ReadAll(res.Body)
		must(t, err)
		must(t, res.Body.Close())
		if res.StatusCode != want || bytes.Contains(body, []byte("confidential")) != (want == http.StatusOK) {
			t.Errorf("%s: %d %s, want %d", call, res.StatusCode, body, want)
		}
	}
	for _, call := range []string{"peek?queue=q", "redrive?queue=q", "drop?queue=q&offset=0", "replay?queue=q&offset=0"} {
		expect(401, call, func(r *http.Request) { r.Header.Del("Authorization") })
		expect(401, call, func(r *http.Request) { r.Header.Set("Authorization", "Bearer wrong") })
		expect(405, call, func(r *http.Request) { r.Method = http.MethodGet })
		expect(400, call, func(r *http.Request) { r.Body = io.NopCloser(strings.NewReader("count=1")) })
	}
	for want, calls := range map[int][]string{
		200: {"peek?queue=q", "peek?queue=stream"},
		400: {"peek", "drop?queue=q", "drop?queue=q&offset=-1", "redrive?queue=q&cuont=1", "redrive?queue=q&count=", "peek?queue=q&count=1001"},
		403: {"peek?queue=private", "drop?queue=__claims&offset=0"},
		404: {"peek?queue=q&vhost=other", "peek?queue=absent", "shred?queue=q", "peek?queue=" + strings.Repeat("x", 5000)},
		409: {
			"peek?queue=q&partition=1", "drop?queue=q&offset=9223372036854775807", "replay?queue=q&offset=0",
			"drop?queue=stream&offset=0", "replay?queue=stream&offset=0", "redrive?queue=stream",
		},
	} {
		for _, call := range calls {
			expect(want, call, func(*http.Request) {})
		}
	}
	if d := client.Get(t, ch, "q"); d.Redelivered {
		t.Error("a peek counted as a delivery")
	}
}
