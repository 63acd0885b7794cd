package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/logstore"
)

// bodies returns n different texts of this size.
func bodies(prefix string, n, size int) []string {
	all := numbered(prefix, n)
	for i, text := range all {
		all[i] += strings.Repeat(".", size-len(text))
	}
	return all
}

// bindFanout declares n queues and binds them to amq.fanout.
func bindFanout(t *testing.T, conn *amqp.Connection, n int) (queues []string) {
	ch := openChannel(t, conn)
	for i := range n {
		queues = append(queues, fmt.Sprint("q", i))
		declare(t, ch, queues[i], nil)
		must(t, ch.QueueBind(queues[i], "", "amq.fanout", false, nil))
	}
	return queues
}

// publishVia publishes texts to an exchange, and waits for the confirms after each window of them.
func publishVia(t *testing.T, conn *amqp.Connection, exchange, key string, headers amqp.Table, window int, texts []string) {
	t.Helper()
	ch := openChannel(t, conn)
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

// expectFetched checks that a Kafka client finds exactly these texts, at the offsets from first on.
func expectFetched(t *testing.T, b *harness.Broker, topic string, first int64, want []string) {
	t.Helper()
	rs := fetchAll(t, b, topic)
	if len(rs) != len(want) {
		t.Fatalf("%s has %d records, want %d", topic, len(rs), len(want))
	}
	for i, r := range rs {
		if r.Offset != first+int64(i) || string(r.Value) != want[i] {
			t.Fatalf("%s has %.20q at offset %d, want %.20q at %d", topic, r.Value, r.Offset, want[i], first+int64(i))
		}
	}
}

// expectConsumed takes and acknowledges the next messages of a queue, which must be these.
func expectConsumed(t *testing.T, conn *amqp.Connection, queue string, want []string) {
	t.Helper()
	ch := openChannel(t, conn)
	ds, err := ch.Consume(queue, "", false, false, false, false, nil)
	must(t, err)
	for _, text := range want {
		d := next(t, ds)
		if string(d.Body) != text {
			t.Fatalf("%s delivers %.20q (%d bytes), want %.20q", queue, d.Body, len(d.Body), text)
		}
		must(t, d.Ack(false))
	}
	must(t, ch.Close())
}

// checkedLog returns what `polylog check` says of the undamaged log of a stopped broker.
func checkedLog(t *testing.T, b *harness.Broker) (r logstore.Report) {
	t.Helper()
	var stderr strings.Builder
	out, status := runCommand(t, harness.Command{Args: []string{"check", "--json", b.Dir}, Stderr: &stderr})
	if status != 0 {
		t.Fatalf("polylog check ends with %d:\n%s%s", status, out, &stderr)
	}
	must(t, json.Unmarshal([]byte(out), &r))
	return r
}

func TestAFanoutStoresEachBodyOnce(t *testing.T) {
	t.Parallel()
	for _, window := range []int{1, 100} {
		t.Run(fmt.Sprint(window, " unconfirmed"), func(t *testing.T) {
			t.Parallel()
			b := harness.Start(t, harness.Options{Alone: true})
			conn := dialAMQP(t, b)
			queues, sent := bindFanout(t, conn, 10), bodies("all", 500, 1<<10)
			for i, q := range queues { // so that each queue has other offsets
				publishConfirmed(t, conn, q, numbered("own", i)...)
			}
			publishVia(t, conn, "amq.fanout", "", nil, window, sent)
			expectFetched(t, b, queues[3], 0, append(numbered("own", 3), sent...))
			must(t, b.Stop())
			ratio := float64(checkedLog(t, b).SegmentBytes) / float64(len(sent)<<10)
			t.Logf("the log takes %.2f times the bodies", ratio)
			if ratio > 1.3 {
				t.Error("want at most 1.3 times")
			}

			must(t, b.Start())
			conn = dialAMQP(t, b)
			for i, q := range queues {
				want := append(numbered("own", i), sent...)
				expectFetched(t, b, q, 0, want)
				expectConsumed(t, conn, q, want)
			}
		})
	}
}

func TestQueuesShareTheBodyOfAnMQTTMessage(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Alone: true})
	conn, sent := dialAMQP(t, b), bodies("reading", 1, 100_000)
	ch, queues := openChannel(t, conn), []string{"a", "b", "c", "d"}
	for _, q := range queues {
		declare(t, ch, q, nil)
		must(t, ch.QueueBind(q, "#", "amq.topic", false, nil))
	}
	dialPaho(t, b, "other").publish(&paho.Publish{Topic: "sensors/1", Payload: []byte(sent[0]), QoS: 1})
	for _, q := range queues {
		expectConsumed(t, conn, q, sent)
	}
	must(t, b.Stop())
	if n := checkedLog(t, b).SegmentBytes; n > 250_000 {
		t.Errorf("the log has %d bytes, want one body for the topic and one for the queues", n)
	}
}

func TestALargeMessageReachesFortyQueuesAndSurvivesAKill(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	must(t, b.Settle())
	conn := dialAMQP(t, b)
	queues, sent := bindFanout(t, conn, 40), bodies("large", 1, 2<<20)
	publishVia(t, conn, "amq.fanout", "", nil, 1, sent)
	must(t, b.Kill())
	must(t, b.Start())
	conn = dialAMQP(t, b)
	for _, q := range queues {
		expectConsumed(t, conn, q, sent)
	}
}
