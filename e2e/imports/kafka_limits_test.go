package imports_test

import (
	"bytes"
	"errors"
	"regexp"
	"strings"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// publishByAMQP returns the reason for which the node has refused a body of this size, or nil.
func (m *move) publishByAMQP(size int) error {
	m.t.Helper()
	ch := client.OpenChannel(m.t, client.DialAMQP(m.t, m.node))
	closed := ch.NotifyClose(make(chan *amqp.Error, 1))
	must(m.t, ch.Confirm(false))
	confirm, err := ch.PublishWithDeferredConfirm("", m.topic, false, false, amqp.Publishing{Body: make([]byte, size)})
	if err == nil && confirm.Wait() {
		return nil
	}
	return client.Arrival(m.t, closed)
}

func kafkasLimitBindsAllProtocols(m *move) {
	const limit = 2000
	m.there.set("max.message.bytes", "2000")
	follower := m.follow()
	m.awaitRow(m.topic, ":")
	m.finish()
	m.here.transact(1, 1) // the records behind a hole get a header on their way back
	if err := m.publishByAMQP(limit); err == nil || !strings.Contains(err.Error(), "flows back to Kafka") {
		m.t.Fatalf("an AMQP message that Kafka would refuse gets %v", err)
	}
	device := client.ConnectPaho(m.t, m.node, &paho.Connect{CleanStart: true})
	if _, err := device.Publish(m.t.Context(), &paho.Publish{Topic: m.topic, QoS: 1, Payload: make([]byte, limit)}); err == nil {
		m.t.Fatal("an MQTT message that Kafka would refuse is confirmed")
	}

	// The largest message that each protocol may write must still reach Kafka.
	size, producer := limit, m.here.client(kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0), kgo.DisableIdempotentWrite())
	for ; ; size -= 8 {
		if err := producer.ProduceSync(m.t.Context(), &kgo.Record{Value: bytes.Repeat([]byte{'x'}, size)}).FirstErr(); !errors.Is(err, kerr.MessageTooLarge) {
			must(m.t, err)
			break
		}
	}
	for size > 0 && m.publishByAMQP(size) != nil {
		size -= 8
	}
	m.there.awaitEnd(3)
	m.awaitRow(m.topic, "has moved")
	follower.stop()
	must(m.t, m.publishByAMQP(2*limit)) // the move is over
}

// Nobody can be refused a dead letter or a will, so the operator gets the record and two cures.
func aLargeRecordWithoutAPublisherIsNamed(m *move) {
	m.there.set("max.message.bytes", "2000")
	follower := m.follow()
	m.awaitRow(m.topic, ":")
	m.finish()

	conn := client.DialAMQP(m.t, m.node)
	ch, jobs := client.OpenChannel(m.t, conn), m.topic+"-jobs"
	client.Declare(m.t, ch, jobs, amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": m.topic})
	client.PublishConfirmed(m.t, conn, jobs, "before", strings.Repeat("x", 3000), "after")
	var last amqp.Delivery
	for range 3 {
		last = client.Get(m.t, ch, jobs)
	}
	must(m.t, last.Nack(true, false))
	m.awaitRow(m.topic, "The record at offset 1 in Polylog blocks all later records")
	m.awaitRow(m.topic, "delete the partition's records before offset 2 in Polylog")
	m.there.awaitEnd(1)
	var before kadm.Offsets
	before.AddOffset(m.topic, 0, 2, -1)
	answers, err := m.here.DeleteRecords(m.t.Context(), before)
	must(m.t, errors.Join(err, answers.Error()))
	m.awaitRow(m.topic, "has moved:  (partition 0: the offsets 1 to 1 were removed here")
	m.there.awaitEnd(2)

	will := &paho.WillMessage{Topic: m.topic, QoS: 1, Payload: make([]byte, 4000)}
	device := client.ConnectPaho(m.t, m.node, &paho.Connect{CleanStart: true, WillMessage: will})
	must(m.t, device.Disconnect(&paho.Disconnect{ReasonCode: packets.DisconnectDisconnectWithWillMessage}))
	said := m.awaitRow(m.topic, "The record at offset 3 in Polylog")
	m.there.set("max.message.bytes", regexp.MustCompile(`at least (\d+)`).FindStringSubmatch(said)[1])
	if got := m.there.read(3); string(got[0].Value) != "before" || string(got[1].Value) != "after" || len(got[2].Value) != len(will.Payload) {
		m.t.Errorf("Kafka has got %.20q, %.20q and %d bytes", got[0].Value, got[1].Value, len(got[2].Value))
	}
	m.awaitRow(m.topic, "has moved")
	follower.kill()
}
