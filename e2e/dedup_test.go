package e2e

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	amqp10 "github.com/Azure/go-amqp"
	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// publishIDs publishes the ids 0 to n-1, with confirms or in transactions, and calls midway
// while some are not confirmed.
func publishIDs(ch *amqp.Channel, n int, tx bool, midway func()) (err error) {
	if tx {
		err = ch.Tx()
	} else {
		err = ch.Confirm(false)
	}
	confirms := ch.NotifyPublish(make(chan amqp.Confirmation, n))
	for i := 0; i < n && err == nil; i++ {
		err = ch.Publish("", "q", false, false, amqp.Publishing{MessageId: fmt.Sprint(i), Body: fmt.Append(nil, i)})
		if i == n/4 {
			midway()
		}
		if err == nil && tx && (n-i)%250 == 1 {
			err = ch.TxCommit()
		}
	}
	for i := 0; i < n && err == nil && !tx; i++ {
		if !(<-confirms).Ack {
			err = fmt.Errorf("id %d was not confirmed", i)
		}
	}
	return err
}

func TestRacingPublishersLeaveOneCopyAcrossAKill(t *testing.T) {
	t.Parallel()
	const n = 6000
	b := harness.Start(t, harness.Options{})
	client.Declare(t, client.OpenChannel(t, client.DialAMQP(t, b)), "q", amqp.Table{"x-message-deduplication": true})
	race := func(midway func()) (errs [4]error) {
		var channels [len(errs)]*amqp.Channel
		for i := range channels {
			channels[i] = client.OpenChannel(t, client.DialAMQP(t, b))
		}
		var publishers sync.WaitGroup
		for i, ch := range channels {
			publishers.Go(func() { errs[i] = publishIDs(ch, n, i%2 == 0, midway) })
		}
		publishers.Wait()
		return errs
	}
	kill := sync.OnceValue(b.Kill)
	race(func() { kill() }) // the next line checks it
	must(t, kill())
	must(t, b.Start())
	for _, err := range race(func() {}) {
		must(t, err)
	}
	must(t, b.Settle())
	records, seen := client.FetchAll(t, b, "q"), map[string]bool{}
	for _, r := range records {
		seen[string(r.Value)] = true
	}
	if len(records) != n || len(seen) != n {
		t.Errorf("%d messages with %d ids, want %d", len(records), len(seen), n)
	}
}

func TestDeduplicationAppliesAfterAnAMQP10Outcome(t *testing.T) {
	t.Parallel()
	harness.SimulateCluster(t)
	b, ctx := harness.Start(t, harness.Options{}), t.Context()
	c := client.NewConfirmer(t, client.OpenChannel(t, client.DialAMQP(t, b)))
	conn, receiving, err := client.DialAMQP10(t, "amqp://"+b.AMQP, nil)
	must(t, err)
	sending, err := conn.NewSession(ctx, nil)
	must(t, err)
	job := &amqp10.Message{Data: [][]byte{nil}, ApplicationProperties: map[string]any{"x-deduplication-header": "refresh"}}
	for _, mode := range []amqp10.SenderSettleMode{amqp10.SenderSettleModeUnsettled, amqp10.SenderSettleModeSettled} {
		q := mode.String()
		client.Declare(t, c.Channel, q, amqp.Table{"x-message-deduplication": true})
		sender, err := sending.NewSender(ctx, "/queues/"+q, nil)
		must(t, err)
		receiver, err := receiving.NewReceiver(ctx, "/queues/"+q, &amqp10.ReceiverOptions{Credit: -1, RequestedSenderSettleMode: &mode})
		must(t, err)
		must(t, sender.Send(ctx, job, nil))
		for range 20 { // the worker retries the job without waiting for its outcome
			must(t, receiver.IssueCredit(1))
			m, err := receiver.Receive(ctx, nil)
			must(t, err)
			must(t, receiver.AcceptMessage(ctx, m))
			must(t, sender.Send(ctx, job, nil))
			must(t, sender.Send(ctx, job, nil))
			c.Holds(q, 1)
		}
	}
}

func TestDeduplicationAppliesToPublishesOnly(t *testing.T) {
	t.Parallel()
	harness.SimulateCluster(t)
	b := harness.Start(t, harness.Options{})
	conn := client.DialAMQP(t, b)
	id := func(id string) amqp.Publishing { return amqp.Publishing{MessageId: id} }
	client.DeclareDelayed(t, client.OpenChannel(t, conn))
	on := func(queue string, args amqp.Table, test func(t *testing.T, c client.Confirmer, queue string)) {
		t.Run(queue, func(t *testing.T) {
			c := client.NewConfirmer(t, client.OpenChannel(t, conn))
			must(t, c.Confirm(false))
			args["x-message-deduplication"] = true
			client.Declare(t, c.Channel, queue, args)
			must(t, c.QueueBind(queue, queue, "later", false, nil))
			test(t, c, queue)
		})
	}
	on("ids", amqp.Table{"x-max-priority": 9}, func(t *testing.T, c client.Confirmer, q string) {
		client.Declare(t, c.Channel, "plain", nil)
		must(t, c.QueueBind("plain", q, "later", false, nil))
		for i, m := range []amqp.Publishing{
			id("7"), {}, {}, {MessageId: "7", Headers: amqp.Table{"x-deduplication-header": "8"}}, // the rest are duplicates
			id("7"), id("8"), {MessageId: "9", Headers: amqp.Table{"x-deduplication-header": 7}},
		} {
			m.Priority, m.Body = uint8(i), make([]byte, i%2*8000)
			c.Sends("later", q, m, true)
			c.Holds(q, min(i+1, 4))
		}
		c.Holds("plain", 7)
	})
	on("mqtt", amqp.Table{}, func(t *testing.T, c client.Confirmer, q string) {
		must(t, c.QueueBind(q, "bound", "amq.topic", false, nil))
		client := client.DialPaho(t, b, "nothing")
		for _, topic := range []string{q, q, "bound"} {
			user := paho.UserProperties{{Key: "x-deduplication-header", Value: "a"}}
			client.Send(&paho.Publish{Topic: topic, QoS: 1, Properties: &paho.PublishProperties{User: user}})
			c.Holds(q, 1)
		}
	})
	on("waiting", amqp.Table{"x-cache-ttl": 1, "x-requeue": "tail"}, func(t *testing.T, c client.Confirmer, q string) {
		for range 5 {
			c.Sends("", q, id("a"), true)
			c.Holds(q, 1)
			must(t, client.Get(t, c.Channel, q).Nack(false, true))
		}
		must(t, client.Get(t, c.Channel, q).Ack(false))
		c.Holds(q, 0)
		c.Sends("", q, id("a"), true)
		c.Holds(q, 1)
	})
	on("reused", amqp.Table{}, func(t *testing.T, c client.Confirmer, q string) {
		job := amqp.Publishing{Headers: amqp.Table{"x-deduplication-header": "refresh"}}
		c.Sends("", q, job, true)
		for range 20 { // the worker retries the job without waiting for its ack
			must(t, client.Get(t, c.Channel, q).Ack(false))
			c.Sends("", q, job, true)
			c.Sends("", q, job, true)
			c.Holds(q, 1)
		}
	})
	on("transacted", amqp.Table{}, func(t *testing.T, c client.Confirmer, q string) {
		job := amqp.Publishing{Headers: amqp.Table{"x-deduplication-header": "refresh"}}
		c.Sends("", q, job, true)
		worker := client.OpenChannel(t, conn)
		must(t, worker.Tx())
		for range 3 {
			d := client.Get(t, worker, q)
			must(t, errors.Join(worker.Publish("", q, false, false, job), worker.TxCommit()))
			c.Holds(q, 0) // the job is still running
			must(t, errors.Join(worker.Publish("", q, false, false, job), d.Ack(false), worker.Publish("", q, false, false, job), worker.TxCommit()))
			c.Holds(q, 1)
		}
	})
	on("remembered", amqp.Table{"x-cache-ttl": 600_000}, func(t *testing.T, c client.Confirmer, q string) {
		job := amqp.Publishing{Headers: amqp.Table{"x-deduplication-header": "refresh"}}
		c.Sends("", q, job, true)
		must(t, client.Get(t, c.Channel, q).Ack(false))
		c.Sends("", q, job, true)
		c.Holds(q, 0)
	})
	on("full", amqp.Table{"x-max-length": 1, "x-overflow": "reject-publish"}, func(t *testing.T, c client.Confirmer, q string) {
		c.Sends("", q, id("a"), true)
		c.Sends("", q, id("a"), true)
		c.Sends("", q, id("b"), false)
		must(t, client.Get(t, c.Channel, q).Ack(false))
		c.Holds(q, 0)
		c.Sends("", q, id("a"), true)
		c.Sends("", q, id("b"), true)
		c.Holds(q, 1)
	})
	on("retried", amqp.Table{"x-dead-letter-exchange": "later"}, func(t *testing.T, c client.Confirmer, q string) {
		c.Sends("", q, amqp.Publishing{MessageId: "a", Headers: amqp.Table{"x-delay": 1}}, true)
		for copies := range int64(2) { // the first dead letter is delayed, and the second is not
			must(t, client.Get(t, c.Channel, q).Reject(false))
			client.AwaitAppended(t, b, q, copies+2)
		}
	})
	on("delayed", amqp.Table{"x-max-length": 2, "x-overflow": "reject-publish-dlx", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "over"},
		func(t *testing.T, c client.Confirmer, q string) {
			client.Declare(t, c.Channel, "over", nil)
			for _, id := range []string{"a", "a", "b", "c"} {
				c.Sends("later", q, amqp.Publishing{MessageId: id, Headers: amqp.Table{"x-delay": 1}}, true)
			}
			client.AwaitAppended(t, b, "over", 1)
			if got := client.Get(t, c.Channel, q).MessageId + client.Get(t, c.Channel, q).MessageId + client.Get(t, c.Channel, "over").MessageId; got != "abc" {
				t.Errorf("got %s", got)
			}
		})
	for queue, args := range map[string]amqp.Table{
		"waiting":  {"x-message-deduplication": true, "x-cache-ttl": 2, "x-requeue": "tail"},
		"negative": {"x-message-deduplication": true, "x-cache-ttl": -1},
	} {
		if _, err := client.OpenChannel(t, conn).QueueDeclare(queue, true, false, false, false, args); !strings.Contains(fmt.Sprint(err), "arg 'x-cache-ttl'") {
			t.Errorf("%v: got %v", args, err)
		}
	}
}
