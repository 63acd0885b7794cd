package main

import (
	"bytes"
	"fmt"
	"net/http"
	"time"

	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/logstore/record"
)

// In these cases N is a topic's age in offsets. The live data stays the same, so each ratio should
// be about 1.

const agedRecords = 200

// importStep calls the API behind `polylog import kafka`, which can leave gaps between records.
func (t *trial) importStep(step string, body []byte) {
	url := "http://guest:guest@" + t.broker.HTTP + "/api/polylog/imports/%2F/" + step
	answer, err := http.Post(url, "application/json", bytes.NewReader(body))
	t.must(err)
	t.must(answer.Body.Close())
	t.expect("success of the import step "+step, answer.StatusCode < 300, true)
}

// createAged creates topic 0 with agedRecords records, which are spread over N offsets.
func (t *trial) createAged() {
	var batches []byte
	for i := range agedRecords {
		b := record.NewBuilder()
		b.Append(time.Now().UnixMilli(), []byte(name(0)+"/"+name(i)), small.Body, nil)
		batch, err := b.Build()
		t.must(err)
		record.SetBase(batch.Bytes(), int64(t.n/agedRecords*i), 0)
		batches = append(batches, batch.Bytes()...)
	}
	t.importStep("topic", fmt.Appendf(nil, `{"name": %q, "source": "old", "partitions": 1, "settings": {"cleanup.policy": "compact"}}`, name(0)))
	t.importStep("records", fmt.Appendf(nil, `[{"topic": %q, "from": 0, "to": %d, "bytes": %d}]`+"\n%s", name(0), t.n, len(batches), batches))
	t.importStep("finish", fmt.Appendf(nil, `{"name": %q}`, name(0)))
}

func ageStart(t *trial) {
	t.createAged()
	t.must(t.broker.Restart()) // the stop writes a checkpoint
	t.begin()
	for range 10 {
		t.crash()
	}
}

func ageCheckpoint(t *trial) {
	t.createAged()
	t.begin()
	t.queue(1).publish(1, 256, amqp.Publishing{Body: t.large[:1<<20]})
}

func ageFetch(t *trial) {
	t.createAged()
	t.begin()
	for range 100 {
		c := t.kafka(kgo.ConsumeTopics(name(0)))
		t.poll(c, agedRecords)
		c.Close()
	}
}

func ageStream(t *trial) {
	t.createAged()
	t.begin()
	for range 100 {
		ch := t.channel(t.amqp())
		t.must(ch.Qos(agedRecords, 0, false))
		deliveries, err := ch.Consume(name(0), "", false, false, false, false, amqp.Table{"x-stream-offset": "first"})
		t.must(err)
		for range agedRecords {
			receive(t, deliveries)
		}
	}
}

func ageSession(t *trial) {
	const sessions = 20
	for i := range sessions {
		c, _ := t.session(i)
		t.subscribe(c, "+/#")
		t.must(c.Disconnect(&paho.Disconnect{}))
	}
	t.createAged()
	t.begin()
	for i := range sessions {
		_, sizes := t.session(i)
		for range agedRecords {
			receive(t, sizes)
		}
	}
}

func ageDelete(t *trial) {
	t.createAged()
	t.begin()
	_, err := t.admin().DeleteTopic(t.ctx, name(0))
	t.must(err)
}
