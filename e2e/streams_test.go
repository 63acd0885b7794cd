package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

func TestKafkaTopicIsReadAsAStream(t *testing.T) {
	t.Parallel()
	harness.SimulateCluster(t)
	const partitions, each = 3, 400
	b := harness.Start(t, harness.Options{})
	client.CreateTopic(t, b, "events", partitions)
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	client.Declare(t, ch, "events", amqp.Table{"x-queue-type": "stream"})
	_, err := client.OpenChannel(t, client.DialAMQP(t, b)).QueueDeclare("events", true, false, false, false, amqp.Table{"x-queue-type": "stream", "x-max-age": "1h"})
	if !strings.Contains(fmt.Sprint(err), "inequivalent arg 'x-max-age'") {
		t.Errorf("a retention that the topic does not have: got %v", err)
	}
	live := client.ReadStream(t, b, "events", 50, "next")
	var records []*kgo.Record
	for i := range partitions * each {
		age := time.Duration(each-i/partitions)*time.Hour - time.Hour/2
		records = append(records, &kgo.Record{Topic: "events", Partition: int32(i % partitions), Value: fmt.Append(nil, i), Timestamp: time.Now().Add(-age / 4)})
	}
	client.Produce(t, client.Kafka(t, b, kgo.RecordPartitioner(kgo.ManualPartitioner())), records...)

	consumers := map[<-chan amqp.Delivery][partitions]int64{
		live: {},
		client.ReadStream(t, b, "events", 7, "1h"):                               {each - 4, each - 4, each - 4},
		client.ReadStream(t, b, "events", 50, amqp.Table{"1": 390, "2": "last"}): {0, 390, each - 1},
	}
	for ds, at := range consumers {
		for at != [partitions]int64{each, each, each} {
			d := client.Next(t, ds)
			p := d.Headers["x-partition"].(int64)
			if d.Headers["x-stream-offset"] != at[p] || string(d.Body) != fmt.Sprint(at[p]*partitions+p) {
				t.Fatalf("at %v: got %q with %v", at, d.Body, d.Headers)
			}
			at[p]++
			must(t, d.Ack(false))
		}
	}
	if n := client.Ready(t, ch, "events"); n != partitions*each {
		t.Errorf("the topic's queue has %d messages left", n)
	}
	client.PublishConfirmed(t, client.DialAMQP(t, b), "events", "from AMQP")
	if d := client.Next(t, live); d.Headers["x-stream-offset"] != int64(each) || d.Headers["x-partition"] == nil {
		t.Errorf("an AMQP message has the headers %v", d.Headers)
	}

	stalled := client.ReadStream(t, b, "events", 1, "first")
	client.Next(t, stalled)
	_, err = kadm.NewClient(client.Kafka(t, b)).DeleteTopic(t.Context(), "events")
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

func TestConsumersOfATopicThatIsDeclaredAsAStreamDoNotCompete(t *testing.T) {
	t.Parallel()
	harness.SimulateCluster(t)
	b := startSTOMP(t)
	client.CreateTopic(t, b, "events", 2)
	producer := client.Kafka(t, b, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	client.Produce(t, producer, client.Record("events", 0, "old"))
	var consumers []<-chan amqp.Delivery
	for i := range 3 {
		ch := client.OpenChannel(t, client.DialAMQP(t, b))
		if i == 0 { // the others rely on this declaration
			client.Declare(t, ch, "events", amqp.Table{"x-queue-type": "stream"})
		}
		must(t, ch.Qos(10, 0, false))
		ds, err := ch.Consume("events", "", false, false, false, false, amqp.Table{"x-other": 1})
		must(t, err)
		consumers = append(consumers, ds)
	}
	subscriber := client.DialSTOMP(t, b.STOMP)
	must(t, subscriber.Subscribe("1", "/queue/events", "x-queue-type:stream", "ack:client", "prefetch-count:10"))
	client.Produce(t, producer, client.Record("events", 1, "new"))
	subscriber.Expect(t, "new")
	for _, ds := range consumers {
		if d := client.Next(t, ds); string(d.Body) != "new" {
			t.Errorf("a consumer gets %q", d.Body)
		}
	}
	client.Declare(t, client.OpenChannel(t, client.DialAMQP(t, b)), "events", nil)
	worker := client.OpenChannel(t, client.DialAMQP(t, b))
	jobs, err := worker.Consume("events", "", false, false, false, false, nil)
	must(t, err)
	if a, b := client.Next(t, jobs), client.Next(t, jobs); string(a.Body) != "old" && string(b.Body) != "old" {
		t.Errorf("a worker gets %q and %q", a.Body, b.Body)
	}
}

func TestAStreamsDeclarationLeavesATopicsWorkersAlone(t *testing.T) {
	t.Parallel()
	harness.SimulateCluster(t)
	b := harness.Start(t, harness.Options{})
	client.CreateTopic(t, b, "jobs", 1)
	producer := client.Kafka(t, b)
	client.Produce(t, producer, client.Record("jobs", 0, "first"), client.Record("jobs", 0, "second"))
	worker := client.OpenChannel(t, client.DialAMQP(t, b))
	must(t, client.Get(t, worker, "jobs").Ack(false))
	must(t, worker.Close())
	reader := client.OpenChannel(t, client.DialAMQP(t, b))
	client.Declare(t, reader, "jobs", amqp.Table{"x-queue-type": "stream"})
	must(t, reader.Qos(10, 0, false))
	read, err := reader.Consume("jobs", "", false, false, false, false, nil)
	must(t, err)
	client.Produce(t, producer, client.Record("jobs", 0, "third"))
	if d := client.Next(t, read); string(d.Body) != "third" {
		t.Errorf("the stream's reader gets %q", d.Body)
	}
	client.ExpectConsumed(t, client.DialAMQP(t, b), "jobs", []string{"second", "third"})
}

func TestStreamsSurviveAKillAndKeepToTheirRetention(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Args: []string{"--set", "retention.interval=100ms"}})
	conn := client.DialAMQP(t, b)
	for name, args := range map[string]amqp.Table{"all": {}, "aged": {"x-max-age": "1s"}, "small": {"x-max-length-bytes": 2500}} {
		args["x-queue-type"] = "stream"
		client.Declare(t, client.OpenChannel(t, conn), name, args)
		for range 10 {
			client.PublishConfirmed(t, conn, name, strings.Repeat("x", 1000))
		}
	}
	must(t, b.Kill())
	must(t, b.Start())
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	await(t, "retention", func() error {
		if all, aged, small := client.Ready(t, ch, "all"), client.Ready(t, ch, "aged"), client.Ready(t, ch, "small"); all != 10 || aged != 0 || small < 2 || small > 3 {
			return fmt.Errorf("the streams have %d, %d and %d messages", all, aged, small)
		}
		return nil
	})
	if d := client.Next(t, client.ReadStream(t, b, "small", 1, 0)); d.Headers["x-stream-offset"].(int64) < 7 {
		t.Errorf("got %v", d.Headers)
	}
}
