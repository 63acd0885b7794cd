package e2e

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// bindFanout declares n queues and binds them to amq.fanout.
func bindFanout(t *testing.T, conn *amqp.Connection, n int) (queues []string) {
	ch := client.OpenChannel(t, conn)
	for i := range n {
		queues = append(queues, fmt.Sprint("q", i))
		client.Declare(t, ch, queues[i], nil)
		must(t, ch.QueueBind(queues[i], "", "amq.fanout", false, nil))
	}
	return queues
}

// publishVia publishes texts to an exchange, and waits for the confirms after each window of them.
func publishVia(t *testing.T, conn *amqp.Connection, exchange, key string, headers amqp.Table, window int, texts []string) {
	t.Helper()
	ch := client.OpenChannel(t, conn)
	must(t, ch.Confirm(false))
	for some := range slices.Chunk(texts, window) {
		var waits []*amqp.DeferredConfirmation
		for _, text := range some {
			d, err := ch.PublishWithDeferredConfirm(exchange, key, false, false,
				amqp.Publishing{DeliveryMode: amqp.Persistent, Headers: headers, Body: []byte(text)})
			must(t, err)
			waits = append(waits, d)
		}
		for _, d := range waits {
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			ok, err := d.WaitContext(ctx)
			cancel()
			if !ok {
				t.Fatalf("message %d was not confirmed: %v", d.DeliveryTag, err)
			}
		}
	}
}

func TestAFanoutStoresEachBodyOnce(t *testing.T) {
	t.Parallel()
	for _, window := range []int{1, 100} {
		t.Run(fmt.Sprint(window, " unconfirmed"), func(t *testing.T) {
			t.Parallel()
			b := harness.Start(t, harness.Options{Alone: true})
			conn := client.DialAMQP(t, b)
			queues, sent := bindFanout(t, conn, 10), client.Bodies("all", 500, 1<<10)
			for i, q := range queues { // so that each queue has other offsets
				client.PublishConfirmed(t, conn, q, client.Numbered("own", i)...)
			}
			publishVia(t, conn, "amq.fanout", "", nil, window, sent)
			client.ExpectFetched(t, b, queues[3], 0, append(client.Numbered("own", 3), sent...))
			must(t, b.Stop())
			ratio := float64(admin.CheckedLog(t, b).SegmentBytes) / float64(len(sent)<<10)
			t.Logf("the log takes %.2f times the bodies", ratio)
			if ratio > 1.3 {
				t.Error("want at most 1.3 times")
			}

			must(t, b.Start())
			conn = client.DialAMQP(t, b)
			for i, q := range queues {
				want := append(client.Numbered("own", i), sent...)
				client.ExpectFetched(t, b, q, 0, want)
				client.ExpectConsumed(t, conn, q, want)
			}
		})
	}
}

func TestQueuesShareTheBodyOfAnMQTTMessage(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Alone: true})
	conn, sent := client.DialAMQP(t, b), client.Bodies("reading", 1, 100_000)
	ch, queues := client.OpenChannel(t, conn), []string{"a", "b", "c", "d"}
	for _, q := range queues {
		client.Declare(t, ch, q, nil)
		must(t, ch.QueueBind(q, "#", "amq.topic", false, nil))
	}
	client.DialPaho(t, b, "other").Send(&paho.Publish{Topic: "sensors/1", Payload: []byte(sent[0]), QoS: 1})
	for _, q := range queues {
		client.ExpectConsumed(t, conn, q, sent)
	}
	must(t, b.Stop())
	if n := admin.CheckedLog(t, b).SegmentBytes; n > 250_000 {
		t.Errorf("the log has %d bytes, want one body for the topic and one for the queues", n)
	}
}

func TestALargeMessageReachesFortyQueuesAndSurvivesAKill(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	must(t, b.Settle())
	conn := client.DialAMQP(t, b)
	queues, sent := bindFanout(t, conn, 40), client.Bodies("large", 1, 2<<20)
	publishVia(t, conn, "amq.fanout", "", nil, 1, sent)
	must(t, b.Kill())
	must(t, b.Start())
	conn = client.DialAMQP(t, b)
	for _, q := range queues {
		client.ExpectConsumed(t, conn, q, sent)
	}
}
