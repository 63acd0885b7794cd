package e2e

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

func setDefaultQuota(t *testing.T, b *harness.Broker, key string, rate float64) {
	t.Helper()
	set, err := kadm.NewClient(client.Kafka(t, b)).AlterClientQuotas(t.Context(), []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: "user"}}, Ops: []kadm.AlterClientQuotaOp{{Key: key, Value: rate}},
	}})
	must(t, err)
	must(t, set[0].Err)
}

// With several nodes, each must follow the quota that was set at one.
func TestPausedClientsDoNotHoldUpAStop(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	client.CreateTopic(t, b, "events", 1)
	setDefaultQuota(t, b, "producer_byte_rate", 1)
	body := make([]byte, 1000)
	for _, n := range b.All() {
		ch := client.OpenChannel(t, client.DialAMQP(t, n))
		await(t, "a pause", func() error {
			must(t, ch.Publish("", "nowhere", false, false, amqp.Publishing{Body: body}))
			pauses, err := admin.ReadMetric(n, "polylog_quota_pauses_total")
			if err == nil && pauses == 0 {
				err = errors.New("there is none")
			}
			return err
		})
	}
	client.DialPaho(t, b, "nothing").Send(&paho.Publish{Topic: "readings", QoS: 1, Payload: body})
	client.Produce(t, client.Kafka(t, b), &kgo.Record{Topic: "events", Value: body})
	must(t, b.Stop())
}

// A quota that Kafka's admin client sets survives a kill, and slows down every protocol. The test
// asserts only least times, which a busy machine cannot undercut.
func TestQuotasHoldInEveryProtocol(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	const count, size = 4, 2000
	body := bytes.Repeat([]byte("x"), size)
	for _, key := range []string{"producer_byte_rate", "consumer_byte_rate"} {
		t.Run(key, func(t *testing.T) {
			t.Parallel()
			b := harness.Start(t, harness.Options{Alone: true})
			// The last message waits for the three before it, of which two were saved up for.
			const least = time.Second / 2
			setDefaultQuota(t, b, key, 2*size)
			must(t, errors.Join(b.Kill(), b.Start()))
			conn := client.DialAMQP(t, b)
			ch := client.OpenChannel(t, conn)
			fill := func(queue string, count int) {
				client.Declare(t, ch, queue, nil)
				client.PublishConfirmed(t, conn, queue, slices.Repeat([]string{string(body)}, count)...)
			}
			for name, pass := range map[string]func(){
				"basic.get": func() {
					fill("got", count)
					for range count {
						client.Get(t, ch, "got")
					}
				},
				"basic.consume": func() {
					const count = count + 1 // the last two may come in one batch, behind the same three
					fill("consumed", count)
					deliveries, err := ch.Consume("consumed", "", true, false, false, false, nil)
					must(t, err)
					for range count {
						client.Next(t, deliveries)
					}
				},
				"AMQP 1.0": func() {
					_, s, err := client.DialAMQP10(t, "amqp://"+b.AMQP, nil)
					must(t, err)
					l, err := s.NewReceiver(t.Context(), "linked", &amqp10.ReceiverOptions{Credit: count})
					must(t, err)
					for range count {
						must(t, client.SendAMQP10(t.Context(), s, "linked", body))
						_, err := l.Receive(t.Context(), nil)
						must(t, err)
					}
				},
				"MQTT": func() {
					c := client.DialPaho(t, b, "readings")
					for range count {
						c.Send(&paho.Publish{Topic: "readings", QoS: 1, Payload: body})
						client.Arrival(t, c.Messages)
					}
				},
				"Kafka": func() {
					client.CreateTopic(t, b, "events", 1)
					c := client.Kafka(t, b, kgo.ConsumeTopics("events"), kgo.ProducerBatchCompression(kgo.NoCompression()))
					for range count {
						client.Produce(t, c, &kgo.Record{Topic: "events", Value: body})
						must(t, c.PollFetches(t.Context()).Err())
					}
				},
			} {
				began := time.Now()
				if pass(); time.Since(began) < least {
					t.Errorf("%s took only %v", name, time.Since(began))
				}
			}
		})
	}
}
