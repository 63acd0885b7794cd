package waits

import (
	"errors"
	"time"

	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/internal/client"
)

const directReplies = "amq.rabbitmq.reply-to"

// settling is long enough for the log to start dispatch on append to a new consumer.
const settling = 2 * time.Second

func consumeReplies(s *stand) operation {
	return func() []time.Duration {
		ch := s.channel()
		defer ch.Close()
		return timed(func() { s.consume(ch, directReplies, true) })()
	}
}

func closeReplies(s *stand) operation {
	return func() []time.Duration {
		ch := s.channel()
		s.consume(ch, directReplies, true)
		time.Sleep(settling)
		return timed(func() { s.must(ch.Close()) })()
	}
}

func cancelAutoDelete(s *stand) operation { return leaveQueue(s, true, false) }

func cancelAfterReply(s *stand) operation { return leaveQueue(s, true, true) }

func closeAfterReply(s *stand) operation { return leaveQueue(s, false, true) }

// leaveQueue times the request that ends a temporary queue, which must then be gone on all nodes.
// An exclusive queue gets a reply first.
func leaveQueue(s *stand, autoDelete, exclusive bool) operation {
	server := s.channel()
	return func() []time.Duration {
		conn, err := client.ConnectAMQP(s.node.AMQP)
		s.must(err)
		defer conn.Close()
		ch, err := conn.Channel()
		s.must(err)
		q, err := ch.QueueDeclare("", false, autoDelete, exclusive, false, nil)
		s.must(err)
		replies, err := ch.Consume(q.Name, "me", true, false, false, false, nil)
		s.must(err)
		if exclusive {
			time.Sleep(settling)
			s.must(server.Publish("", q.Name, false, false, amqp.Publishing{}))
			<-replies
		}
		leave := conn.Close
		if autoDelete {
			leave = func() error { return ch.Cancel("me", false) }
		}
		took := timed(func() { s.must(leave()) })()
		for _, node := range s.all {
			_, err := (&stand{T: s.T, node: node}).channel().QueueDeclarePassive(q.Name, false, false, false, false, nil)
			if e, is := errors.AsType[*amqp.Error](err); !is || e.Code != amqp.NotFound {
				s.Errorf("%s still knows the queue: %v", node.Name, err)
			}
		}
		return took
	}
}

// callWithOwnQueue takes a round each to declare, consume, publish, claim and delete.
func callWithOwnQueue(s *stand) operation {
	ch := s.channel()
	return timed(func() {
		q, err := ch.QueueDeclare("", false, true, true, false, nil)
		s.must(err)
		replies, err := ch.Consume(q.Name, q.Name, true, false, false, false, nil)
		s.must(err)
		s.must(ch.Publish("", q.Name, false, false, amqp.Publishing{}))
		<-replies
		s.must(ch.Cancel(q.Name, false))
	})
}

func subscribeClean(s *stand) operation {
	device := client.ConnectPaho(s.T, s.node, &paho.Connect{ClientID: s.name, CleanStart: true})
	return timed(func() {
		_, err := device.Subscribe(s.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: s.name}}})
		s.must(err)
	})
}

func reconnectClean(s *stand) operation {
	connect := func() *client.Paho {
		return client.ConnectPaho(s.T, s.node, &paho.Connect{ClientID: s.name, CleanStart: true})
	}
	device := connect()
	return timed(func() {
		s.must(device.Disconnect(&paho.Disconnect{}))
		device = connect()
	})
}
