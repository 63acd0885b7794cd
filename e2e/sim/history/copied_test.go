package history

import (
	"context"
	"errors"
	"slices"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Some writers are Kafka programs that pass on all headers of an AMQP request. Those headers claim
// a user-id that is not the program's, and a CC to a queue that must stay empty.

const (
	replyTopic = "replies" // is routed to the queue that a record's reply-to names
	ccQueue    = "cc"
	// typedHeader is a number in the request. It stays one only while the copied envelope matches.
	typedHeader = "attempt"
)

// startCopyingHeaders publishes a request by AMQP, and keeps it as Kafka's clients see it. Its
// reply-to is the flow, because one more header would end the match of its envelope.
func startCopyingHeaders(c *client) {
	if c.named[replyTopic]++; c.named[replyTopic] == 1 {
		c.repeat("topic create " + replyTopic + " route.exchange=amq.default route.key=header:reply-to")
	}
	requestTopic := "request-of-" + c.name
	c.mustCommand("topic", "create", requestTopic)
	c.insist("the request is published", func(ctx context.Context) error {
		ch, err := c.operator(ctx).confirmingChannel()
		if err != nil {
			return err
		}
		_, err = ch.QueueDeclare(ccQueue, true, false, false, false, nil)
		if err = errors.Join(err, ch.QueueBind(requestTopic, requestTopic, "amq.direct", false, nil)); err != nil {
			return err
		}
		answer, err := ch.PublishWithDeferredConfirm("amq.direct", requestTopic, false, false, amqp.Publishing{
			DeliveryMode: amqp.Persistent, UserId: "guest", ReplyTo: c.flow.name,
			Headers: amqp.Table{"CC": []any{ccQueue}, typedHeader: int32(1)},
		})
		if err == nil && !answer.Wait() {
			err = errors.New("no confirm")
		}
		return err
	})
	c.insist("the request is read", func(ctx context.Context) error {
		v := c.operator(ctx)
		return v.withKafka(func(k *kgo.Client) error {
			if records := v.poll(k.PollFetches); len(records) > 0 {
				c.request = records[0]
			}
			return ctx.Err()
		}, kgo.ConsumeTopics(requestTopic))
	})
}

// derive gives a record the request's key and headers, in front of its own.
func (v *visit) derive(r *kgo.Record) {
	r.Key, r.Headers = v.request.Key, slices.Concat(v.request.Headers, r.Headers)
	if v.kind.replies {
		r.Topic = replyTopic
	}
}

// reply is produce with an answer in each batch whose caller has left. That must fail no other.
func reply(v *visit) error {
	return v.withKafka(func(c *kgo.Client) (err error) {
		for err == nil && v.goesOn() {
			c.Produce(v.ctx, &kgo.Record{Topic: replyTopic, Headers: []kgo.RecordHeader{{Key: "reply-to", Value: []byte("has-left")}}}, nil)
			err = v.write(c, v.burst(), func(m *message) { v.confirm(m) })
		}
		return err
	})
}

// checkUserID is for a delivery by AMQP. No writer of a flow sends a user-id of its own.
func (v *visit) checkUserID(id string) {
	if id != "" {
		v.wrong("forged", "%s got a message with the user-id %q, which a Kafka program has copied", v.name, id)
	}
}

// checkNoCC finds a message that a copied CC has routed.
func (w *world) checkNoCC(ctx context.Context) error {
	if w.named[replyTopic] == 0 {
		return nil
	}
	ch, err := w.operator(ctx).channel()
	if err != nil {
		return err
	}
	d, ok, err := ch.Get(ccQueue, false)
	if ok {
		w.wrong("forged", "a copied CC has routed %.100q", d.Body)
	}
	return err
}
