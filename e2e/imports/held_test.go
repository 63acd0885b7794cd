package imports_test

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"testing"

	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// leaveWill connects with a will, and breaks the connection.
func leaveWill(t *testing.T, b *harness.Broker, topic, payload string) {
	conn, err := net.Dial("tcp", b.MQTT)
	must(t, err)
	defer conn.Close()
	_, err = paho.NewClient(paho.ClientConfig{Conn: conn}).Connect(t.Context(), &paho.Connect{
		CleanStart: true, WillMessage: &paho.WillMessage{Topic: topic, Payload: []byte(payload), QoS: 1},
	})
	must(t, err)
}

func TestConfirmedMessagesWaitForTheEndOfAnImport(t *testing.T) {
	t.Parallel()
	source, b := harness.Start(t, harness.Options{Alone: true}), harness.Start(t, harness.Options{Env: []string{admin.SecretEnv}})
	there, line := newKafkaBroker(t, source.Kafka), "kafka "+source.Kafka
	there.create("orders", 1)
	client.Produce(t, there.client(), &kgo.Record{Topic: "orders", Value: []byte("first")})
	importSays(t, b, line, 0)

	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	client.DeclareDelayed(t, ch, "other")
	client.Declare(t, ch, "dying", amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "orders", "x-message-ttl": int32(0)})
	must(t, errors.Join(ch.QueueBind("orders", "other", "later", false, nil), ch.QueueBind("orders", "gone.#", "amq.topic", false, nil)))
	must(t, ch.Publish("later", "other", false, false, amqp.Publishing{Body: []byte("delayed"), Headers: amqp.Table{"x-delay": int32(1)}}))
	must(t, ch.Publish("", "dying", false, false, amqp.Publishing{Body: []byte("dead letter")}))
	subscriber := client.DialPaho(t, b, "gone/#")
	leaveWill(t, b, "orders/pump", "will")
	leaveWill(t, b, "gone/pump", "copy of a will")
	// The other receivers of these messages do not wait.
	subscriber.Expect("gone/pump|copy of a will|1||||[]|false")
	client.AwaitAppended(t, b, "other", 1)
	admin.AwaitMetric(t, "polylog_delayed_messages", 4, b)

	// A transaction is refused, and its abort takes no offset.
	writer := client.Kafka(t, b, kgo.TransactionalID("early"))
	must(t, writer.BeginTransaction())
	if err := writer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr(); !errors.Is(err, kerr.PolicyViolation) {
		t.Fatalf("a transaction gets %v during the import", err)
	}
	must(t, writer.EndTransaction(t.Context(), kgo.TryAbort))

	must(t, errors.Join(b.Kill(), b.Start()))
	client.Produce(t, there.client(), &kgo.Record{Topic: "orders", Value: []byte("second")})
	importSays(t, b, line+" -finish", 0, "finished")
	client.AwaitAppended(t, b, "orders", 6)
	var got []string
	for _, r := range client.FetchAll(t, b, "orders") {
		got = append(got, string(r.Value))
	}
	if slices.Sort(got[2:]); fmt.Sprintf("%q", got) != `["first" "second" "copy of a will" "dead letter" "delayed" "will"]` {
		t.Errorf("the topic has %q", got)
	}
	must(t, b.Stop())
	admin.CheckLog(t, b)
}
