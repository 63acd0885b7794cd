package e2e

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// importQueues declares queue-0 and so on.
func importQueues(t *testing.T, b *harness.Broker, n int) {
	entries := make([]string, n)
	for i := range entries {
		entries[i] = fmt.Sprintf(`{"name":"queue-%d","durable":true}`, i)
	}
	admin.CallAPI(t, b.HTTP, "POST definitions/%2F", `{"queues":[`+strings.Join(entries, ",")+`]}`)
}

// The leader dies while it rewrites the queues, so neither the call nor the leader can finish.
func TestNextLeaderFinishesAPolicy(t *testing.T) {
	seed.Soak(t)
	const queues = 30_000
	nodes := harness.StartCluster(t, harness.ClusterOptions{}).Nodes
	importQueues(t, nodes[0], queues)
	status, err := nodes[0].Status()
	must(t, err)
	i := slices.IndexFunc(nodes, func(b *harness.Broker) bool { return b.Name == status.Leader })
	leader, survivors := nodes[i], slices.Concat(nodes[:i], nodes[i+1:])
	governed := func(b *harness.Broker) int {
		return strings.Count(admin.CallAPI(t, b.HTTP, "GET queues?columns=policy", ``), `"policy":"all"`)
	}

	put, err := http.NewRequestWithContext(t.Context(), http.MethodPut, "http://guest:guest@"+leader.HTTP+"/api/policies/%2F/all",
		strings.NewReader(`{"pattern":"^queue-","definition":{"max-length":1}}`))
	must(t, err)
	answered := make(chan bool, 1)
	go func() {
		res, err := http.DefaultClient.Do(put)
		answered <- err == nil && res.Body.Close() == nil
	}()
	admin.AwaitAPI(t, survivors[0], "queues/%2F/queue-0", `"policy":"all"`)
	must(t, leader.Kill())
	if <-answered {
		t.Fatal("the policy was applied before the kill, so the test needs more queues")
	}
	t.Logf("after the kill %d of %d queues have the policy", governed(survivors[0]), queues)

	for _, b := range survivors {
		must(t, harness.Await(2*time.Minute, "the policy on all queues", func() error {
			return client.ExpectText(fmt.Sprint(governed(b), " queues"), fmt.Sprint(queues, " queues"))
		}))
	}
	conn := client.DialAMQP(t, survivors[1])
	client.PublishConfirmed(t, conn, "queue-9999", "dropped", "kept") // the last in the order of names
	if d := client.Get(t, client.OpenChannel(t, conn), "queue-9999"); string(d.Body) != "kept" {
		t.Errorf("the queue begins with %q", d.Body)
	}
}

// The queue that carries the traffic matches the policy too.
func TestPolicyScalesToManyQueues(t *testing.T) {
	seed.Soak(t)
	const queues, target = 100_000, 10 * time.Second
	for name, start := range map[string]func(*testing.T) *harness.Broker{
		"alone":   func(t *testing.T) *harness.Broker { return harness.Start(t, harness.Options{Alone: true}) },
		"cluster": func(t *testing.T) *harness.Broker { return harness.StartCluster(t, harness.ClusterOptions{}).Nodes[0] },
	} {
		t.Run(name, func(t *testing.T) {
			b := start(t)
			ch := client.OpenChannel(t, client.DialAMQP(t, b))
			must(t, ch.Confirm(false))
			measure := func(what string, work func()) time.Duration {
				took, confirms, longest := publishDuring(t, ch, work)
				t.Logf("%s: %v; meanwhile %.0f confirms a second, of which the slowest took %v", what, took, float64(confirms)/took.Seconds(), longest)
				return took
			}
			measure("import", func() { importQueues(t, b, queues) })
			measure("rest", func() { time.Sleep(3 * time.Second) })
			for _, change := range [][3]string{
				{"new policy", "PUT", `{"pattern":"^queue-","definition":{"message-ttl":600000,"max-length":1000000,"dead-letter-exchange":"dead"}}`},
				{"changed policy", "PUT", `{"pattern":"^queue-","definition":{"message-ttl":900000}}`},
				{"deleted policy", "DELETE", ``},
			} {
				if took := measure(change[0], func() { admin.CallAPI(t, b.HTTP, change[1]+" policies/%2F/all", change[2]) }); took > target {
					t.Errorf("the %s took over %v", change[0], target)
				}
				if answer := admin.CallAPI(t, b.HTTP, "GET queues/%2F/queue-99999", ``); strings.Contains(answer, `"policy":"all"`) != (change[1] == "PUT") {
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
