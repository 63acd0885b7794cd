package groups

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// The rules that need exact turns between an AMQP worker and a share consumer are checked in
// e2e/clients/python/one_queue.py, because franz-go may fetch ahead in spite of its settings.
func TestShareConsumersOfAQueue(t *testing.T) {
	t.Parallel()
	play := func(t *testing.T, b *harness.Broker) {
		for name, scene := range map[string]func(*workers){
			"classic-priorities": func(w *workers) { w.priorities(amqp.Table{"x-max-priority": 9}) },
			"quorum-priorities":  func(w *workers) { w.priorities(amqp.Table{"x-queue-type": "quorum"}) },
			"slow-record":        (*workers).slowRecord,
		} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				scene(newWorkers(t, b, name))
			})
		}
	}
	t.Run("one node", func(t *testing.T) {
		t.Parallel()
		play(t, harness.Start(t, harness.Options{Alone: true}))
	})
	t.Run("three nodes", func(t *testing.T) {
		t.Parallel()
		sim.Test(t)
		play(t, harness.StartCluster(t, harness.ClusterOptions{Nodes: 3}).Nodes[0])
	})
}

// workers are an AMQP channel and a share consumer of one queue.
type workers struct {
	t       *testing.T
	broker  *harness.Broker
	queue   string
	channel *amqp.Channel
	member  *kgo.Client
}

func newWorkers(t *testing.T, b *harness.Broker, queue string) *workers {
	conn, channel, err := dial(b.AMQP)
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	return &workers{t: t, broker: b, queue: queue, channel: channel}
}

// declare declares the queue, and starts the share consumer.
func (w *workers) declare(arguments amqp.Table, settings ...setting) {
	_, err := w.channel.QueueDeclare(w.queue, true, false, false, false, arguments)
	must(w.t, errors.Join(err, w.channel.Confirm(false)))
	configure(w.t, w.client(), w.queue, settings...)
	w.member = w.join(1)
}

func (w *workers) client(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(w.broker.Kafka), kgo.MetadataMinAge(100*time.Millisecond))...)
	must(w.t, err)
	w.t.Cleanup(client.Close)
	return client
}

// join starts a share consumer that fetches so many records at a time.
func (w *workers) join(records int32) *kgo.Client {
	return w.client(kgo.ShareGroup(w.queue), kgo.ConsumeTopics(w.queue), kgo.ShareMaxRecords(records), kgo.ShareMaxRecordsStrict(),
		kgo.FetchMaxWait(100*time.Millisecond))
}

// publish sends a message for each priority, which is also its body.
func (w *workers) publish(priorities ...uint8) {
	var confirm *amqp.DeferredConfirmation
	for _, p := range priorities {
		var err error
		confirm, err = w.channel.PublishWithDeferredConfirm("", w.queue, false, false, amqp.Publishing{Priority: p, Body: fmt.Append(nil, p)})
		must(w.t, err)
	}
	if !confirm.Wait() {
		w.t.Fatal("a message was refused")
	}
}

func (w *workers) poll(member *kgo.Client) (records []*kgo.Record) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), patience)
	defer cancel()
	for len(records) == 0 {
		fetches := member.PollFetches(ctx)
		must(w.t, fetches.Err())
		records = fetches.Records()
	}
	return records
}

// accept has the share consumer take and accept the next message, and returns its body.
func (w *workers) accept() string {
	r := w.poll(w.member)[0]
	r.Ack(kgo.AckAccept)
	return string(r.Value)
}

// priorities fails in a cluster if different nodes lead the queue's partitions. A quorum queue gets
// a partition with the first message of a priority, so the member first has to find them all.
func (w *workers) priorities(arguments amqp.Table) {
	w.declare(arguments)
	w.publish(3)
	w.accept()
	falling := []uint8{9, 9, 8, 8, 7, 7, 6, 6, 5, 5, 4, 4, 3, 3, 2, 2, 1, 1}
	w.publish(falling...)
	for range falling {
		w.accept()
	}
	w.publish(falling...)
	for _, p := range falling {
		if got := w.accept(); got != fmt.Sprint(p) {
			w.t.Fatalf("got priority %s before %d", got, p)
		}
	}
}

// One member holds the first message while another settles many behind it.
func (w *workers) slowRecord() {
	const behind = 5000
	w.declare(amqp.Table{}, setting{Name: "share.record.lock.duration.ms", Value: new("3600000")})
	w.publish(1)
	slow := w.poll(w.member)[0]
	w.publish(slices.Repeat([]uint8{2}, behind)...)
	quick := w.join(500)
	for read := 0; read < behind-1; { // the slow member may have fetched one ahead
		read += len(w.poll(quick))
	}
	quick.MarkAcks(kgo.AckAccept)
	must(w.t, harness.Await(patience, "all others to be settled", func() error {
		return errors.Join(quick.FlushAcks(w.t.Context()), lagsAtMost(w.t.Context(), quick, w.queue, 2))
	}))
	if string(slow.Value) != "1" || lagsAtMost(w.t.Context(), quick, w.queue, 0) == nil {
		w.t.Errorf("the slow member had %s, and holds it no more", slow.Value)
	}
}
