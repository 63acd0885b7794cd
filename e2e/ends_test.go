package e2e

import (
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

func awaitEnded(t *testing.T, b *harness.Broker, reason, outcome string, want float64) {
	t.Helper()
	series := fmt.Sprintf(`polylog_messages_ended_total{outcome=%q,reason=%q}`, outcome, reason)
	await(t, series, func() error {
		var sum float64
		for _, node := range b.All() {
			n, _ := admin.ReadMetric(node, series) // a node that has counted none lacks the series
			sum += n
		}
		if sum != want {
			return fmt.Errorf("it is %v, want %v", sum, want)
		}
		return nil
	})
}

func getWithoutAck(t *testing.T, ch *amqp.Channel, queue string, n int) {
	t.Helper()
	await(t, "messages of "+queue, func() error {
		for ; n > 0; n-- {
			if _, ok, err := ch.Get(queue, true); !ok {
				return fmt.Errorf("%d are missing: %v", n, err)
			}
		}
		return nil
	})
}

func TestTheEndsOfAQueueAreSummedOverTheNodes(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	nodes := harness.StartCluster(t, harness.ClusterOptions{Env: []string{admin.SecretEnv}}).Nodes
	conn := client.DialAMQP(t, nodes[0])
	client.Declare(t, client.OpenChannel(t, conn), "orders", nil)
	client.PublishConfirmed(t, conn, "orders", client.Numbered("order", 5)...)
	for _, b := range nodes {
		getWithoutAck(t, client.OpenChannel(t, client.DialAMQP(t, b)), "orders", 1)
	}
	_, err := client.OpenChannel(t, conn).QueuePurge("orders", false)
	must(t, err)
	for _, b := range nodes {
		admin.CommandSoonSays(t, b, "topic show orders", "ended 3 messages: acknowledged, handled", "ended 2 messages: purged, dropped")
	}
}

func TestTheReturnsOfAQueueAreSummedOverTheNodes(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	nodes := harness.StartCluster(t, harness.ClusterOptions{Env: []string{admin.SecretEnv}}).Nodes
	conn := client.DialAMQP(t, nodes[0])
	client.Declare(t, client.OpenChannel(t, conn), "orders", nil)
	client.PublishConfirmed(t, conn, "orders", client.Numbered("order", 1)...)
	hold := func(b *harness.Broker) (ch *amqp.Channel, d amqp.Delivery) {
		ch = client.OpenChannel(t, client.DialAMQP(t, b))
		await(t, "the message", func() (err error) {
			var ok bool
			if d, ok, err = ch.Get("orders", false); !ok {
				return fmt.Errorf("it is missing: %v", err)
			}
			return nil
		})
		return ch, d
	}
	for _, b := range nodes[:2] {
		_, d := hold(b)
		must(t, d.Reject(true))
	}
	ch, _ := hold(nodes[2])
	must(t, ch.Close())
	for _, b := range nodes {
		admin.CommandSoonSays(t, b, "topic show orders", "returned 3 messages: 2 rejected, 1 channel closed")
	}
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+nodes[2].HTTP+"/metrics/per-object", nil)
	must(t, err)
	req.Header.Set("Authorization", "Bearer "+admin.Secret)
	res, err := http.DefaultClient.Do(req)
	must(t, err)
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	must(t, err)
	want := []string{`polylog_queue_messages_returned_total{vhost="/",queue="orders",reason="channel_closed"} 1`}
	if got := regexp.MustCompile(`(?m)^polylog_queue_messages_returned_total.*`).FindAllString(string(text), -1); !slices.Equal(got, want) {
		t.Errorf("the third node has the series %q, want %q", got, want)
	}
}

func TestMessagesThatNoTopicTakesAreCounted(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv}})
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	client.Declare(t, ch, "full", amqp.Table{"x-max-length": 0, "x-overflow": "reject-publish"})
	must(t, ch.Confirm(false))
	must(t, ch.Publish("amq.direct", "nobody", false, false, amqp.Publishing{}))
	must(t, ch.Publish("amq.direct", "nobody", true, false, amqp.Publishing{}))
	must(t, ch.Publish("", "full", false, false, amqp.Publishing{}))
	awaitEnded(t, b, "unroutable", "dropped", 1)
	awaitEnded(t, b, "unroutable", "told", 1)
	awaitEnded(t, b, "full", "told", 1)
	must(t, ch.Publish("missing", "", false, false, amqp.Publishing{}))
	awaitEnded(t, b, "refused", "told", 1)

	admin.CommandSays(t, b, "topic create small max.message.bytes=10", 0)
	if client.Kafka(t, b).ProduceSync(t.Context(), &kgo.Record{Topic: "small"}).FirstErr() == nil {
		t.Fatal("a batch that is too large was stored")
	}
	admin.CommandSoonSays(t, b, "topic show small", "ended 1 message: refused, told")
}

func TestMissesOfAShareGroupAreCounted(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv}})
	conn := client.DialAMQP(t, b)
	client.Declare(t, client.OpenChannel(t, conn), "orders", deletesAtAck)
	join := func() *kgo.Client { return client.Kafka(t, b, kgo.ShareGroup("audit"), kgo.ConsumeTopics("orders")) }
	first := join()
	admin.CommandSoonSays(t, b, "group show audit", "orders 0 0 0 0")
	first.Close()
	admin.CommandSoonSays(t, b, "topic show orders", "group audit: lag 0, 0 members")
	admin.CommandSoonSays(t, b, "group reset audit orders -to 0") // no fetch of the first member outlives this

	client.PublishConfirmed(t, conn, "orders", client.Numbered("order", 5)...)
	getWithoutAck(t, client.OpenChannel(t, conn), "orders", 5)
	client.PublishConfirmed(t, conn, "orders", "last")
	second := join()
	got := second.PollRecords(t.Context(), 1).Records()
	if len(got) != 1 || string(got[0].Value) != "last" {
		t.Fatalf("the group got %v", got)
	}
	got[0].Ack(kgo.AckAccept)
	must(t, second.FlushAcks(t.Context()))
	awaitEnded(t, b, "acknowledged", "handled", 6)
	// The queue still has the message that the group has accepted.
	admin.CommandSoonSays(t, b, "topic show orders", "missed 5 messages by share groups", "ended 5 messages: acknowledged, handled")
	if n := missed(b, "kafka", "orders"); n != 5 {
		t.Errorf("the metric has %v misses, want 5", n)
	}
}

func TestMissesOfAStreamsConsumerAreCounted(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv}})
	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, "events", amqp.Table{"x-queue-type": "stream"})
	must(t, ch.Qos(1, 0, false))
	deliveries, err := ch.Consume("events", "", false, false, false, false, nil)
	must(t, err)
	client.PublishConfirmed(t, conn, "events", "first")
	held := client.Next(t, deliveries)
	// The consumer has no credit, and reads at most one piece ahead.
	for range 6 {
		client.PublishConfirmed(t, conn, "events", string(make([]byte, 200<<10)))
	}
	var before kadm.Offsets
	before.AddOffset("events", 0, 7, -1)
	deleted, err := kadm.NewClient(client.Kafka(t, b)).DeleteRecords(t.Context(), before)
	must(t, err)
	must(t, deleted.Error())
	client.PublishConfirmed(t, conn, "events", "last")
	unseen := 7
	for ; string(held.Body) != "last"; held = client.Next(t, deliveries) {
		must(t, held.Ack(false))
		unseen--
	}
	admin.CommandSoonSays(t, b, "topic show events", fmt.Sprintf("missed %d messages by consumers of the stream", unseen), "ended 7 messages: purged, dropped")
}
