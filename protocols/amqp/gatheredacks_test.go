package amqp

import (
	"errors"
	"fmt"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/logstore/seed"
)

// patientWorkers starts a node of a cluster that gathers acknowledgements until a client waits for
// them, and on one connection a consumer with prefetch 1 for each of some queues.
func patientWorkers(t *testing.T, queues int, bodies ...string) (*broker, []*client.Channel, []<-chan client.Delivery) {
	_, nodes := newCluster(t, 1)
	b := nodes[0]
	b.tune(func() { b.server.batchAcksFor = time.Hour })
	conn := b.dial()
	var channels []*client.Channel
	var deliveries []<-chan client.Delivery
	for i := range queues {
		name, publisher := fmt.Sprint("q", i), b.open()
		declare(t, publisher, name)
		put(t, publisher, name, bodies...)
		ch, err := conn.Channel()
		if err == nil {
			err = ch.Qos(1, 0, false)
		}
		if err != nil {
			t.Fatal(err)
		}
		ds, err := ch.Consume(name, "", false, false, false, false, nil)
		if err != nil {
			t.Fatal(err)
		}
		channels, deliveries = append(channels, ch), append(deliveries, ds)
	}
	return b, channels, deliveries
}

func TestWorkersOfAClusterDoNotWaitForTheirAcks(t *testing.T) {
	t.Parallel()
	b, channels, deliveries := patientWorkers(t, 2, "a", "b", "c", "last")
	for range 3 {
		for _, ds := range deliveries {
			if err := next(t, ds).Ack(false); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, ds := range deliveries {
		next(t, ds)
	}
	if n := b.server.counts.SettleCommits.Load(); n != 0 {
		t.Errorf("%d commits before a client waited for one", n)
	}
	if _, err := channels[0].QueueDeclarePassive("q0", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	if commits, acks := b.server.counts.SettleCommits.Load(), b.server.counts.Acknowledged.Load(); commits != 2 || acks != 6 {
		t.Errorf("%d commits of %d acks before the answer, want one of three for each channel", commits, acks)
	}
}

func TestGatheredAcksHoldWhenTheConnectionDrops(t *testing.T) {
	t.Parallel()
	b, _, deliveries := patientWorkers(t, 1, "a", "b")
	if err := next(t, deliveries[0]).Ack(false); err != nil {
		t.Fatal(err)
	}
	next(t, deliveries[0])
	b.server.roster.Each(func(c *connection) { c.sock.Close() })
	b.ready("q0", 1)
	if d, _, err := b.open().Get("q0", true); err != nil || string(d.Body) != "b" {
		t.Errorf("%q came back: %v", d.Body, err)
	}
}

func TestAnAckDoesNotLetAMessageOvertakeARequeuedOne(t *testing.T) {
	t.Parallel()
	order, nodes := newCluster(t, 1)
	ch := nodes[0].open()
	declare(t, ch, "q")
	put(t, ch, "q", "a", "b", "c")
	if err := ch.Qos(2, 0, false); err != nil {
		t.Fatal(err)
	}
	ds, err := ch.Consume("q", "", false, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	a, b := next(t, ds), next(t, ds)
	order.Hold()
	if err := errors.Join(a.Nack(false, true), b.Ack(false)); err != nil {
		t.Fatal(err)
	}
	nothing(t, ds)
	order.Release()
	if d := next(t, ds); string(d.Body) != "a" {
		t.Errorf("%q came before the requeued message", d.Body)
	}
}

func TestAlternatingSettlementsShareTheirCommits(t *testing.T) {
	t.Parallel()
	order, nodes := newCluster(t, 1)
	b, conn := nodes[0], nodes[0].dial()
	const messages = 24
	publisher := b.open()
	declare(t, publisher, "q")
	put(t, publisher, "q", make([]string, messages)...)
	b.ready("q", messages)
	var channels [2]*client.Channel
	var held [messages]client.Delivery
	var err error
	for i := 0; i < len(channels) && err == nil; i++ {
		channels[i], err = conn.Channel()
	}
	for i := 0; i < messages && err == nil; i++ {
		held[i], _, err = channels[i/2%2].Get("q", false)
	}
	settlers := func() (pending, batches int) {
		b.server.roster.Each(func(c *connection) {
			messages, waiting := c.settler.Backlog()
			pending, batches = pending+messages, batches+waiting
		})
		return pending, batches
	}
	order.Hold()
	defer order.Release()
	if err := errors.Join(err, held[0].Nack(false, true)); err != nil {
		t.Fatal(err)
	}
	// The number of commits depends on where the settler's first batch ends.
	seed.Await(t, "the settler is busy with the first requeue", func() bool {
		pending, batches := settlers()
		return pending == 1 && batches == 0
	})
	err = held[1].Ack(false)
	for i := 2; i < messages && err == nil; i += 2 {
		err = errors.Join(held[i].Nack(false, true), held[i+1].Ack(false))
	}
	if err != nil {
		t.Fatal(err)
	}
	seed.Await(t, "all settlements have arrived", func() bool {
		pending, _ := settlers()
		return pending == messages
	})
	order.Release()
	q, err := channels[0].QueueDeclarePassive("q", true, false, false, false, nil)
	// The first requeue and the first ack have a commit each, because no later ack passes a
	// requeue. Then each channel has one commit for its requeues and one for its acks.
	if commits := b.server.counts.SettleCommits.Load(); err != nil || q.Messages != messages/2 || commits != 6 {
		t.Errorf("%d messages are back after %d commits, want 6 commits: %v", q.Messages, commits, err)
	}
}
