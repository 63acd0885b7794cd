package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// storedIn returns the bodies in the topics of some queues, whether they are ready or not.
func storedIn(t *testing.T, b *harness.Broker, queues ...string) (bodies []string) {
	t.Helper()
	for _, queue := range queues {
		for _, r := range client.FetchAll(t, b, queue) {
			bodies = append(bodies, string(r.Value))
		}
	}
	return bodies
}

func TestRejectedMessagesAreInTheSourceOrTheTargetAfterAKill(t *testing.T) {
	t.Parallel()
	b, r := harness.Start(t, harness.Options{}), seed.Rand(t)
	conn := client.DialAMQP(t, b)
	client.Declare(t, client.OpenChannel(t, conn), "dead", nil)
	client.Declare(t, client.OpenChannel(t, conn), "jobs", amqp.Table{"x-ack-policy": "delete", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	ids := client.Numbered("job", 10_000)
	client.PublishConfirmed(t, conn, "jobs", ids...)
	slices.Sort(ids)
	for kill := range 3 {
		ch := client.OpenChannel(t, client.DialAMQP(t, b))
		must(t, ch.Qos(500, 0, false))
		deliveries, err := ch.Consume("jobs", "", false, false, false, false, nil)
		must(t, err)
		for i := range 2000 + r.IntN(1300) {
			if must(t, client.Next(t, deliveries).Reject(false)); i == 0 {
				must(t, client.Get(t, ch, "dead").Nack(false, true)) // at least one dead letter is on the disk
			}
		}
		must(t, b.Kill())
		must(t, b.Start())
		if found := storedIn(t, b, "jobs", "dead"); !slices.Equal(slices.Sorted(slices.Values(found)), ids) {
			t.Fatalf("after kill %d the queues have %d messages, and not each of the %d once", kill, len(found), len(ids))
		}
	}
	must(t, b.Stop())
	admin.CheckLog(t, b)
}

// A refusal would make the publisher repeat a message that the subscribers must get only once.
func TestFullQueueRefusesQoS2OnlyUnderItsOwnName(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Alone: true})
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	client.Declare(t, ch, "full", amqp.Table{"x-max-length": 1, "x-overflow": "reject-publish"})
	must(t, ch.QueueBind("full", "bound", "amq.topic", false, nil))
	mqtt, subscriber := client.DialPaho(t, b, "unused"), client.DialPaho(t, b, "bound")
	mqtt.Send(&paho.Publish{Topic: "full", QoS: 1, Payload: []byte("a")})
	for topic, want := range map[string]byte{"full": 0x97, "bound": 0} {
		if ack, err := mqtt.Publish(t.Context(), &paho.Publish{Topic: topic, QoS: 2, Payload: []byte("b")}); ack == nil || ack.ReasonCode != want {
			t.Errorf("publishing to %s: %+v, %v", topic, ack, err)
		}
	}
	subscriber.Expect("bound|b|2||||[]|false")
	if got := fmt.Sprint(storedIn(t, b, "full")); got != "[a]" {
		t.Errorf("the queue has %s", got)
	}
}

func TestLengthLimitsHoldForKafkaAndMQTT(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	client.Declare(t, ch, "dead", nil)
	client.Declare(t, ch, "ring", amqp.Table{"x-max-length-bytes": 2})
	client.Declare(t, ch, "full", amqp.Table{
		"x-max-length": 2, "x-overflow": "reject-publish-dlx", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead",
	})
	must(t, ch.QueueBind("full", "bound", "amq.topic", false, nil))
	kafka, mqtt, subscriber := client.Kafka(t, b), client.DialPaho(t, b, "unused"), client.DialPaho(t, b, "bound")
	for _, queue := range []string{"ring", "full"} {
		client.Produce(t, kafka, &kgo.Record{Topic: queue, Value: []byte("a")})
		mqtt.Send(&paho.Publish{Topic: queue, QoS: 1, Payload: []byte("b")})
	}
	for _, result := range kafka.ProduceSync(t.Context(), &kgo.Record{Topic: "ring", Value: []byte("c")}, &kgo.Record{Topic: "full", Value: []byte("c")}) {
		if errors.Is(result.Err, kerr.PolicyViolation) != (result.Record.Topic == "full") {
			t.Errorf("producing to %s: %v", result.Record.Topic, result.Err)
		}
	}
	mqtt.Send(&paho.Publish{Topic: "full", Payload: []byte("d")})
	for _, topic := range []string{"full", "bound"} {
		if ack, err := mqtt.Publish(t.Context(), &paho.Publish{Topic: topic, QoS: 1, Payload: []byte("e")}); ack == nil || ack.ReasonCode != 0x97 {
			t.Errorf("publishing to %s: %+v, %v", topic, ack, err)
		}
	}
	subscriber.Expect("bound|e|1||||[]|false") // the full queue takes nothing from it
	must(t, client.Get(t, ch, "full").Ack(false))
	client.Produce(t, kafka, &kgo.Record{Topic: "full", Value: []byte("f")})
	await(t, "the queues to settle", func() error {
		if got := fmt.Sprint(storedIn(t, b, "ring"), storedIn(t, b, "full"), storedIn(t, b, "dead")); got != "[b c] [b f] [c d e e]" {
			return fmt.Errorf("they have %s", got)
		}
		return nil
	})
	var counted float64
	for _, node := range b.All() { // only the nodes that refused a message have the series
		n, _ := admin.ReadMetric(node, `polylog_queue_dead_lettered_total{queue="full",reason="maxlen",vhost="/"}`)
		counted += n
	}
	if counted != 4 {
		t.Errorf("%v dead letters were counted, want 4", counted)
	}
}

// No AMQP client touches the queues after their declaration, so the broker acts by itself.
func TestKafkaSetsATTLAndReadsTheDeadLetter(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	client.CreateTopic(t, b, "dead", 1)
	client.Declare(t, client.OpenChannel(t, client.DialAMQP(t, b)), "jobs", amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	kafka := client.Kafka(t, b)
	client.Produce(t, kafka, &kgo.Record{Topic: "jobs", Key: []byte("k"), Value: []byte("kafka"), Headers: []kgo.RecordHeader{
		{Key: "trace", Value: []byte("7")}, {Key: "x-message-ttl", Value: []byte("50")},
	}})
	client.DialPaho(t, b, "unused").Send(&paho.Publish{Topic: "jobs", QoS: 1, Payload: []byte("mqtt"), Properties: &paho.PublishProperties{MessageExpiry: new(uint32(1))}})
	client.Produce(t, kafka, &kgo.Record{Topic: "jobs", Value: []byte("stays")})
	await(t, "two messages to expire", func() error {
		if _, next := client.Bounds(t, b, "dead"); next[0] < 2 {
			return fmt.Errorf("%d have", next[0])
		}
		return nil
	})
	if got := fmt.Sprint(storedIn(t, b, "jobs"), storedIn(t, b, "dead")); got != "[stays] [kafka mqtt]" {
		t.Fatalf("the topics have %s", got)
	}
	letter, headers := client.FetchAll(t, b, "dead")[0], map[string]string{}
	for _, h := range letter.Headers {
		headers[h.Key] = string(h.Value)
	}
	var deaths []map[string]any
	must(t, json.Unmarshal([]byte(headers["x-death"]), &deaths))
	if string(letter.Key) != "k" || headers["trace"] != "7" || headers["x-last-death-reason"] != "expired" ||
		len(deaths) != 1 || deaths[0]["queue"] != "jobs" || deaths[0]["original-expiration"] != "50" {
		t.Errorf("the dead letter has key %q and headers %q", letter.Key, headers)
	}
}
