package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

func TestBoundQueueThatStoresAPublishGetsItsRoutingKey(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Args: []string{"--set", "mqtt.rules=[{filter: +/telemetry, topic: telemetry, key: 1}]"}})
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	for queue, key := range map[string]string{"sensors": "sensors.*.alarm", "telemetry": "*.telemetry"} {
		client.Declare(t, ch, queue, nil)
		must(t, ch.QueueBind(queue, key, "amq.topic", false, nil))
	}
	device := client.DialPaho(t, b, "#")
	for _, k := range []struct{ topic, queue, want string }{
		{"sensors/d7/alarm", "sensors", "amq.topic|sensors.d7.alarm"},
		{"sensors", "sensors", "|sensors"},
		{"d7/telemetry", "telemetry", "amq.topic|d7.telemetry"},
	} {
		device.Send(&paho.Publish{Topic: k.topic, QoS: 1})
		device.Expect(k.topic + "||1||||[]|false")
		must(t, b.Settle())
		d := client.Get(t, ch, k.queue)
		client.ExpectFields(t, k.want, d.Exchange, d.RoutingKey)
		client.ExpectEmpty(t, ch, k.queue)
	}
}

func TestBinaryRecordKeyIsRoutedAsItIsAndDeliveredAsText(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	client.Declare(t, ch, "jobs", nil)
	must(t, ch.QueueBind("jobs", "k\xc8", "amq.direct", false, nil))
	routedTopic(t, b, "events", "amq.direct")
	client.Produce(t, client.Kafka(t, b), &kgo.Record{Topic: "events", Key: []byte("k\xc8"), Value: []byte("job")})
	must(t, b.Settle())
	d := client.Get(t, ch, "jobs")
	client.ExpectFields(t, "k\uFFFD|[107 200]", d.RoutingKey, d.Headers["x-record-key"])
}

func TestCloudEventCrossesFromAMQPToKafka(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	client.Declare(t, ch, "events", amqp.Table{"x-queue-type": "stream"})
	must(t, ch.Confirm(false))
	confirm, err := ch.PublishWithDeferredConfirm("", "events", false, false,
		amqp.Publishing{Headers: amqp.Table{"ce-specversion": "1.0"}, Body: []byte("data")})
	must(t, err)
	client.ExpectFields(t, "true", confirm.Wait())
	client.ExpectFields(t, "[ data [{ce-specversion 1.0} {ce_specversion 1.0}]]", shownRecords(t, b, "events"))
}

func TestTailTakesNoMarkerForALostMessage(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv}})
	client.CreateTopic(t, b, "events", 1)
	c := client.Kafka(t, b, kgo.TransactionalID("a"))
	for i, end := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort, kgo.TryCommit} {
		client.Transact(t, c, fmt.Sprint("value", i), "events")
		must(t, c.EndTransaction(t.Context(), end))
	}
	must(t, b.Settle())
	out, status := admin.RunAtNode(t.Context(), b, "topic tail events -from earliest -count 2")
	if status != 0 || !strings.Contains(out, "value2") || strings.Contains(out, "unseen") {
		t.Errorf("the command ends with %d:\n%s", status, out)
	}
}
