package amqp

import (
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

func (a *app) consumeReplies(tag string, noAck bool) (<-chan client.Delivery, error) {
	return a.Consume("amq.rabbitmq.reply-to", tag, noAck, false, false, false, nil)
}

func TestDirectReplyReachesOnlyItsRequester(t *testing.T) {
	t.Parallel()
	b := newBroker(t)
	testDirectReplies(t, b, b)
}

func TestDirectReplyCrossesNodes(t *testing.T) {
	t.Parallel()
	_, nodes := newCluster(t, 2)
	testDirectReplies(t, nodes[0], nodes[1])
}

func testDirectReplies(t *testing.T, here, there *broker) {
	server := there.app("requests")
	requests, err := server.Consume("requests", "", true, false, false, false, nil)
	server.ok(err)
	bystander, err := here.app().consumeReplies("", true)
	server.ok(err)
	a := here.app()
	for _, id := range []string{"first", "after a cancel"} {
		replies, err := a.consumeReplies("me", true)
		a.ok(err)
		a.ok(a.Publish("", "requests", false, false, client.Publishing{ReplyTo: "amq.rabbitmq.reply-to", CorrelationId: id}))
		request := next(t, requests)
		for _, name := range []string{"amq.rabbitmq.reply-to", request.ReplyTo} {
			if q, err := server.QueueDeclarePassive(name, false, false, false, false, nil); err != nil || q.Consumers != 1 {
				t.Fatalf("declaring %s: %+v, %v", name, q, err)
			}
		}
		put(t, server.Channel, request.ReplyTo, request.CorrelationId)
		if d := next(t, replies); string(d.Body) != id || d.RoutingKey != request.ReplyTo {
			t.Errorf("the reply is %+v", d)
		}
		a.ok(a.Cancel("me", false))
		_, err = there.app().QueueDeclare(request.ReplyTo, false, false, false, false, nil)
		refusedWith(t, err, wire.NotFound)
	}
	nothing(t, bystander)
}

func TestDirectReplyNeedsOneConsumerWithoutAcks(t *testing.T) {
	t.Parallel()
	b := newBroker(t)
	refusedWith(t, b.app().closedBy("", client.Publishing{ReplyTo: "amq.rabbitmq.reply-to"}), wire.PreconditionFailed)
	_, err := b.app().consumeReplies("", false)
	refusedWith(t, err, wire.PreconditionFailed)
	a := b.app()
	_, err = a.consumeReplies("one", true)
	a.ok(err)
	_, err = a.consumeReplies("two", true)
	refusedWith(t, err, wire.PreconditionFailed)
}
