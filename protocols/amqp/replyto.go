package amqp

import (
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// replyToName is the pseudo-queue of RabbitMQ's direct reply-to. Consuming from it creates a hidden
// queue that lives as long as the consumer, and requests carry that queue's name. A reply is
// therefore routed like any message, from any node.
const replyToName = topic.ReplyToName

// replyConsumer is a channel's consumer of direct replies. The zero value means that there is no
// consumer.
type replyConsumer struct {
	tag   string
	queue []byte
}

// declareReplyQueue creates the queue for a new consumer of direct replies, and returns its name.
func (ch *channel) declareReplyQueue(tag string, noAck bool) (string, error) {
	if !noAck {
		return "", raise(wire.PreconditionFailed, "reply consumer cannot acknowledge")
	}
	if ch.replies.queue != nil {
		return "", raise(wire.PreconditionFailed, "reply consumer already set")
	}
	c, name := ch.c, drawName(replyToName+".")
	c.hasOwn = true
	ch.replies = replyConsumer{tag, []byte(name)}
	_, err := c.s.o.Queues.Declare(c.Waits, queue.Declaration{
		Namespace: c.vhost, Name: name, Exclusive: true, AutoDelete: true, ServerNamed: true, Owner: c.owner,
	})
	return name, err
}

// addressReplies returns c.properties with the channel's reply queue as their reply-to.
func (ch *channel) addressReplies() (properties []byte, err error) {
	c := ch.c
	if ch.replies.queue == nil {
		return nil, raise(wire.PreconditionFailed, "fast reply consumer does not exist")
	}
	c.properties.ReplyTo = ch.replies.queue
	c.rewritten, err = c.properties.AppendTo(c.rewritten[:0])
	return c.rewritten, err
}

func isReplyName(name string) bool {
	return name == replyToName || topic.IsReplyName(name)
}

// probeReplyName answers queue.declare of a reply name, and creates nothing. Clients declare the
// pseudo-queue to check that it is supported, and a reply-to name to check that the requester is
// still waiting.
func (ch *channel) probeReplyName(m *wire.QueueDeclare) (err error) {
	if c, name := ch.c, string(m.Queue); name != replyToName {
		_, err = c.s.o.Queues.Declare(c.Waits, queue.Declaration{Namespace: c.vhost, Name: name, Passive: true})
		if errtype.Is[*queue.LockedError](err) {
			err = nil
		}
	}
	return ch.answer(err, m.NoWait, &wire.QueueDeclareOk{Queue: m.Queue, ConsumerCount: 1})
}
