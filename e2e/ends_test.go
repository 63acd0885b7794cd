package e2e

import (
	"fmt"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/sim"
)

func awaitEnded(t *testing.T, b *harness.Broker, reason, outcome string, want float64) {
	t.Helper()
	series := fmt.Sprintf(`polylog_messages_ended_total{outcome=%q,reason=%q}`, outcome, reason)
	await(t, series, func() error {
		var sum float64
		for _, node := range b.All() {
			n, _ := figureOf(node, series) // a node that has counted none lacks the series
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
	nodes := harness.StartCluster(t, harness.ClusterOptions{Env: []string{httpSecretEnv}}).Nodes
	conn := dialAMQP(t, nodes[0])
	declare(t, openChannel(t, conn), "orders", nil)
	publishConfirmed(t, conn, "orders", numbered("order", 5)...)
	for _, b := range nodes {
		getWithoutAck(t, openChannel(t, dialAMQP(t, b)), "orders", 1)
	}
	_, err := openChannel(t, conn).QueuePurge("orders", false)
	must(t, err)
	for _, b := range nodes {
		commandSoonSays(t, b, "topic show orders", "ended 3 messages: acknowledged, handled", "ended 2 messages: purged, dropped")
	}
}

func TestMessagesThatNoTopicTakesAreCounted(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{httpSecretEnv}})
	ch := openChannel(t, dialAMQP(t, b))
	declare(t, ch, "full", amqp.Table{"x-max-length": 0, "x-overflow": "reject-publish"})
	must(t, ch.Confirm(false))
	must(t, ch.Publish("amq.direct", "nobody", false, false, amqp.Publishing{}))
	must(t, ch.Publish("amq.direct", "nobody", true, false, amqp.Publishing{}))
	must(t, ch.Publish("", "full", false, false, amqp.Publishing{}))
	awaitEnded(t, b, "unroutable", "dropped", 1)
	awaitEnded(t, b, "unroutable", "told", 1)
	awaitEnded(t, b, "full", "told", 1)
	must(t, ch.Publish("missing", "", false, false, amqp.Publishing{}))
	awaitEnded(t, b, "refused", "told", 1)

	commandSays(t, b, "topic create small max.message.bytes=10", 0)
	if kafkaClient(t, b).ProduceSync(t.Context(), &kgo.Record{Topic: "small"}).FirstErr() == nil {
		t.Fatal("a batch that is too large was stored")
	}
	commandSoonSays(t, b, "topic show small", "ended 1 message: refused, told")
}

func TestMissesOfAShareGroupAreCounted(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{httpSecretEnv}})
	conn := dialAMQP(t, b)
	declare(t, openChannel(t, conn), "orders", nil)
	join := func() *kgo.Client { return kafkaClient(t, b, kgo.ShareGroup("audit"), kgo.ConsumeTopics("orders")) }
	first := join()
	commandSoonSays(t, b, "group show audit", "orders 0 0 0 0")
	first.Close()
	commandSoonSays(t, b, "topic show orders", "group audit: lag 0, 0 members")
	commandSoonSays(t, b, "group reset audit orders -to 0") // no fetch of the first member outlives this

	publishConfirmed(t, conn, "orders", numbered("order", 5)...)
	getWithoutAck(t, openChannel(t, conn), "orders", 5)
	publishConfirmed(t, conn, "orders", "last")
	second := join()
	got := second.PollRecords(t.Context(), 1).Records()
	if len(got) != 1 || string(got[0].Value) != "last" {
		t.Fatalf("the group got %v", got)
	}
	got[0].Ack(kgo.AckAccept)
	must(t, second.FlushAcks(t.Context()))
	awaitEnded(t, b, "acknowledged", "handled", 6)
	// The queue still has the message that the group has accepted.
	commandSoonSays(t, b, "topic show orders", "missed 5 messages by share groups", "ended 5 messages: acknowledged, handled")
	if n := missed(b, "kafka", "orders"); n != 5 {
		t.Errorf("the metric has %v misses, want 5", n)
	}
}

func TestMissesOfAStreamsConsumerAreCounted(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{httpSecretEnv}})
	conn := dialAMQP(t, b)
	ch := openChannel(t, conn)
	declare(t, ch, "events", amqp.Table{"x-queue-type": "stream"})
	must(t, ch.Qos(1, 0, false))
	deliveries, err := ch.Consume("events", "", false, false, false, false, nil)
	must(t, err)
	publishConfirmed(t, conn, "events", "first")
	held := next(t, deliveries)
	// The consumer has no credit, and reads at most one piece ahead.
	for range 6 {
		publishConfirmed(t, conn, "events", string(make([]byte, 200<<10)))
	}
	var before kadm.Offsets
	before.AddOffset("events", 0, 7, -1)
	deleted, err := kadm.NewClient(kafkaClient(t, b)).DeleteRecords(t.Context(), before)
	must(t, err)
	must(t, deleted.Error())
	publishConfirmed(t, conn, "events", "last")
	unseen := 7
	for ; string(held.Body) != "last"; held = next(t, deliveries) {
		must(t, held.Ack(false))
		unseen--
	}
	commandSoonSays(t, b, "topic show events", fmt.Sprintf("missed %d messages by consumers of the stream", unseen), "ended 7 messages: purged, dropped")
}
