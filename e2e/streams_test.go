package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// readStream starts a consumer on a connection of its own.
func readStream(t *testing.T, b *harness.Broker, name string, prefetch int, start any) <-chan amqp.Delivery {
	t.Helper()
	ch := openChannel(t, dialAMQP(t, b))
	must(t, ch.Qos(prefetch, 0, false))
	ds, err := ch.Consume(name, "", false, false, false, false, amqp.Table{"x-stream-offset": start})
	must(t, err)
	return ds
}

func TestKafkaTopicIsReadAsAStream(t *testing.T) {
	t.Parallel()
	harness.SimulateCluster(t)
	const partitions, each = 3, 400
	b := harness.Start(t, harness.Options{})
	createTopic(t, b, "events", partitions)
	ch := openChannel(t, dialAMQP(t, b))
	declare(t, ch, "events", amqp.Table{"x-queue-type": "stream"})
	_, err := openChannel(t, dialAMQP(t, b)).QueueDeclare("events", true, false, false, false, amqp.Table{"x-queue-type": "stream", "x-max-age": "1h"})
	if !strings.Contains(fmt.Sprint(err), "inequivalent arg 'x-max-age'") {
		t.Errorf("a retention that the topic does not have: got %v", err)
	}
	live := readStream(t, b, "events", 50, "next")
	var records []*kgo.Record
	for i := range partitions * each {
		age := time.Duration(each-i/partitions)*time.Hour - time.Hour/2
		records = append(records, &kgo.Record{Topic: "events", Partition: int32(i % partitions), Value: fmt.Append(nil, i), Timestamp: time.Now().Add(-age / 4)})
	}
	produce(t, kafkaClient(t, b, kgo.RecordPartitioner(kgo.ManualPartitioner())), records...)

	consumers := map[<-chan amqp.Delivery][partitions]int64{
		live:                                {},
		readStream(t, b, "events", 7, "1h"): {each - 4, each - 4, each - 4},
		readStream(t, b, "events", 50, amqp.Table{"1": 390, "2": "last"}): {0, 390, each - 1},
	}
	for ds, at := range consumers {
		for at != [partitions]int64{each, each, each} {
			d := next(t, ds)
			p := d.Headers["x-partition"].(int64)
			if d.Headers["x-stream-offset"] != at[p] || string(d.Body) != fmt.Sprint(at[p]*partitions+p) {
				t.Fatalf("at %v: got %q with %v", at, d.Body, d.Headers)
			}
			at[p]++
			must(t, d.Ack(false))
		}
	}
	if n := ready(t, ch, "events"); n != partitions*each {
		t.Errorf("the topic's queue has %d messages left", n)
	}
	publishConfirmed(t, dialAMQP(t, b), "events", "from AMQP")
	if d := next(t, live); d.Headers["x-stream-offset"] != int64(each) || d.Headers["x-partition"] == nil {
		t.Errorf("an AMQP message has the headers %v", d.Headers)
	}

	stalled := readStream(t, b, "events", 1, "first")
	next(t, stalled)
	_, err = ch.QueueDelete("events", false, false, false)
	must(t, err)
	for _, ds := range []<-chan amqp.Delivery{live, stalled} {
		select {
		case d, open := <-ds:
			if open {
				t.Errorf("got %q from a deleted stream", d.Body)
			}
		case <-time.After(time.Minute):
			t.Fatal("a consumer of a deleted stream was not cancelled")
		}
	}
}

func TestStreamsSurviveAKillAndKeepToTheirRetention(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Args: []string{"--set", "retention.interval=100ms"}})
	conn := dialAMQP(t, b)
	for name, args := range map[string]amqp.Table{"all": {}, "aged": {"x-max-age": "1s"}, "small": {"x-max-length-bytes": 2500}} {
		args["x-queue-type"] = "stream"
		declare(t, openChannel(t, conn), name, args)
		for range 10 {
			publishConfirmed(t, conn, name, strings.Repeat("x", 1000))
		}
	}
	must(t, b.Kill())
	must(t, b.Start())
	ch := openChannel(t, dialAMQP(t, b))
	await(t, "retention", func() error {
		if all, aged, small := ready(t, ch, "all"), ready(t, ch, "aged"), ready(t, ch, "small"); all != 10 || aged != 0 || small < 2 || small > 3 {
			return fmt.Errorf("the streams have %d, %d and %d messages", all, aged, small)
		}
		return nil
	})
	if d := next(t, readStream(t, b, "small", 1, 0)); d.Headers["x-stream-offset"].(int64) < 7 {
		t.Errorf("got %v", d.Headers)
	}
}
