package e2e

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// callAPI sends "METHOD path" as guest to a management API, and returns the answer of a success.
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
	if err != nil || res.StatusCode >= http.StatusMultipleChoices {
		t.Fatalf("%s: %d %s (%v)", request, res.StatusCode, text, err)
	}
	return string(text)
}

// The queue that carries the traffic matches the policy too.
func TestPolicyScalesToManyQueues(t *testing.T) {
	seed.Soak(t)
	const queues, target = 100_000, 10 * time.Second
	entries := make([]string, queues)
	for i := range entries {
		entries[i] = fmt.Sprintf(`{"name":"queue-%d","durable":true}`, i)
	}
	for name, start := range map[string]func(*testing.T) *harness.Broker{
		"alone":   func(t *testing.T) *harness.Broker { return harness.Start(t, harness.Options{Alone: true}) },
		"cluster": func(t *testing.T) *harness.Broker { return harness.StartCluster(t, harness.ClusterOptions{}).Nodes[0] },
	} {
		t.Run(name, func(t *testing.T) {
			b := start(t)
			ch := openChannel(t, dialAMQP(t, b))
			must(t, ch.Confirm(false))
			measure := func(what string, work func()) time.Duration {
				took, confirms, longest := publishDuring(t, ch, work)
				t.Logf("%s: %v; meanwhile %.0f confirms a second, of which the slowest took %v", what, took, float64(confirms)/took.Seconds(), longest)
				return took
			}
			measure("import", func() { callAPI(t, b.HTTP, "POST definitions/%2F", `{"queues":[`+strings.Join(entries, ",")+`]}`) })
			measure("rest", func() { time.Sleep(3 * time.Second) })
			for _, change := range [][3]string{
				{"new policy", "PUT", `{"pattern":"^queue-","definition":{"message-ttl":600000,"max-length":1000000,"dead-letter-exchange":"dead"}}`},
				{"changed policy", "PUT", `{"pattern":"^queue-","definition":{"message-ttl":900000}}`},
				{"deleted policy", "DELETE", ``},
			} {
				if took := measure(change[0], func() { callAPI(t, b.HTTP, change[1]+" policies/%2F/all", change[2]) }); took > target {
					t.Errorf("the %s took over %v", change[0], target)
				}
				if answer := askAPI(t, b, "queues/%2F/queue-99999"); strings.Contains(answer, `"policy":"all"`) != (change[1] == "PUT") {
					t.Errorf("after the %s the last queue is %s", change[0], answer)
				}
			}
		})
	}
}

// publishDuring publishes one message after the other to queue-0 while work runs.
func publishDuring(t *testing.T, ch *amqp.Channel, work func()) (took time.Duration, confirms int, longest time.Duration) {
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for ; ctx.Err() == nil; confirms++ {
			sent := time.Now()
			c, err := ch.PublishWithDeferredConfirm("", "queue-0", false, false, amqp.Publishing{})
			if err != nil || !c.Wait() {
				t.Errorf("a message was not confirmed: %v", err)
				return
			}
			longest = max(longest, time.Since(sent))
		}
	}()
	began := time.Now()
	work()
	took = time.Since(began)
	stop()
	<-ended
	return took, confirms, longest
}
