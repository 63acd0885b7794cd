package e2e

import (
	"testing"

	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

func TestEveryProtocolSetsPrioritiesAndReadsEachMessageOnce(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	for name, args := range map[string]amqp.Table{"classic": {"x-max-priority": 9}, "quorum": {"x-queue-type": "quorum"}} {
		client.Declare(t, ch, name, args)
		must(t, ch.QueueBind(name, "bound."+name, "amq.topic", false, nil))
		mqtt := client.DialPaho(t, b, name+"/#")
		var records []*kgo.Record
		for _, priority := range []string{"5", "high", "1000", "-1"} {
			records = append(records, &kgo.Record{
				Topic: name, Value: []byte(priority), Headers: []kgo.RecordHeader{{Key: "x-priority", Value: []byte(priority)}},
			})
		}
		records[0].Headers = append(records[0].Headers, kgo.RecordHeader{Key: "x-delay", Value: []byte("1")})
		client.Produce(t, client.Kafka(t, b), records...)
		must(t, ch.Publish("", name, false, false, amqp.Publishing{Priority: 6, Body: []byte("6")}))
		client.Ready(t, ch, name)
		for priority, topic := range map[string]string{"7": name, "8": "bound/" + name} {
			mqtt.Send(&paho.Publish{
				Topic: topic, QoS: 1, Payload: []byte(priority),
				Properties: &paho.PublishProperties{User: paho.UserProperties{{Key: "x-priority", Value: priority}}},
			})
		}
		for range 6 { // subscribers do not get the copy that amq.topic has routed
			client.Arrival(t, mqtt.Messages)
		}
		if read := client.FetchAll(t, b, name); len(read) != 7 {
			t.Errorf("%s: Kafka reads %d records", name, len(read))
		}
		for _, want := range []uint8{255, 8, 7, 6, 5, 0, 0} {
			if d := client.Get(t, ch, name); d.Priority != want {
				t.Fatalf("%s: got %q with priority %d, want %d", name, d.Body, d.Priority, want)
			}
		}
	}
}

func TestQuorumQueueWithOnePriorityKeepsOnePartition(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	client.Declare(t, ch, "q", amqp.Table{"x-queue-type": "quorum"})
	must(t, ch.Publish("", "q", false, false, amqp.Publishing{Priority: 1}))
	client.Ready(t, ch, "q")
	second := &kgo.Record{Topic: "q", Headers: []kgo.RecordHeader{{Key: "x-priority", Value: []byte("1")}}}
	client.Produce(t, client.Kafka(t, b), second)
	if _, next := client.Bounds(t, b, "q"); len(next) != 1 || second.Offset != 1 {
		t.Errorf("the partitions end at %v, and the second record has offset %d", next, second.Offset)
	}
}
