package e2e

import (
	"fmt"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// hastyWorker consumes from a queue and publishes to it, and waits for no answer. It settles a
// message by rejecting it, with or without a requeue.
type hastyWorker struct {
	publish func(body string)
	next    func() (body string, settle func(requeue bool))
}

func hastyAMQP(t *testing.T, b *harness.Broker, queue string) hastyWorker {
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	ds, err := ch.Consume(queue, "", false, false, false, false, nil)
	must(t, err)
	return hastyWorker{
		func(body string) { must(t, ch.Publish("", queue, false, false, amqp.Publishing{Body: []byte(body)})) },
		func() (string, func(bool)) {
			d := client.Next(t, ds)
			return string(d.Body), func(requeue bool) { must(t, d.Nack(false, requeue)) }
		},
	}
}

func hastyAMQP10(t *testing.T, b *harness.Broker, queue string) hastyWorker {
	ctx := t.Context()
	_, s, err := client.DialAMQP10(t, "amqp://"+b.AMQP, &amqp10.ConnOptions{SASLType: amqp10.SASLTypePlain("guest", "guest")})
	must(t, err)
	sender, err := s.NewSender(ctx, "/queues/"+queue, &amqp10.SenderOptions{SettlementMode: amqp10.SenderSettleModeSettled.Ptr()})
	must(t, err)
	receiver, err := s.NewReceiver(ctx, "/queues/"+queue, &amqp10.ReceiverOptions{Credit: 100})
	must(t, err)
	return hastyWorker{
		func(body string) { must(t, sender.Send(ctx, amqp10.NewMessage([]byte(body)), nil)) },
		func() (string, func(bool)) {
			m, err := receiver.Receive(ctx, nil)
			must(t, err)
			return string(m.GetData()), func(requeue bool) {
				if requeue {
					must(t, receiver.ReleaseMessage(ctx, m))
				} else {
					must(t, receiver.RejectMessage(ctx, m, nil))
				}
			}
		},
	}
}

func hastySTOMP(t *testing.T, b *harness.Broker, queue string) hastyWorker {
	c := client.DialSTOMP(t, b.STOMP)
	must(t, c.Subscribe("0", "/amq/queue/"+queue, "ack:client-individual"))
	return hastyWorker{
		func(body string) { must(t, c.Write("SEND", body, "destination:/amq/queue/"+queue)) },
		func() (string, func(bool)) {
			f, err := c.Next()
			must(t, err)
			return f.Body, func(requeue bool) {
				must(t, c.Write("NACK", "", "id:"+f.Headers["ack"], fmt.Sprint("requeue:", requeue)))
			}
		},
	}
}

func TestAPublishDoesNotOvertakeARequeueToItsQueue(t *testing.T) {
	t.Parallel()
	sim.Only(t, seed.Of(t))
	c := harness.StartCluster(t, harness.ClusterOptions{STOMP: true})
	must(t, admin.AwaitSettled(c))
	for _, node := range c.Nodes {
		node.Host().SetDisk(sim.DiskFault{Delay: 4 * time.Millisecond})
	}
	for i, start := range []func(*testing.T, *harness.Broker, string) hastyWorker{hastyAMQP, hastyAMQP10, hastySTOMP} {
		for _, reader := range []string{"itself", "another"} {
			node, queue := c.Nodes[i], []string{"amqp", "amqp10", "stomp"}[i]+"-to-"+reader
			ch := client.OpenChannel(t, client.DialAMQP(t, node))
			client.Declare(t, ch, queue, nil)
			w := start(t, node, queue)
			var settlers []func(bool)
			for _, body := range []string{"x", "a", "y", "b"} {
				w.publish(body)
				_, settle := w.next()
				settlers = append(settlers, settle)
			}
			next := func() string { body, _ := w.next(); return body }
			if reader == "another" {
				ds, err := ch.Consume(queue, "", true, false, false, false, amqp.Table{"x-priority": 1})
				must(t, err)
				next = func() string { return string(client.Next(t, ds).Body) }
			}
			// Outcomes that alternate take a round trip each, so the last requeue is committed late.
			for k, settle := range settlers {
				settle(k%2 == 1)
			}
			w.publish("c")
			if got := next() + next() + next(); got != "abc" {
				t.Errorf("%s: the messages come in the order %s", queue, got)
			}
		}
	}
}
