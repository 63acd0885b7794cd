package amqp10

import (
	"slices"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// RabbitMQ's direct reply-to is a dynamic source with this capability. As in 0-9-1, it is a hidden
// queue that needs no permission, so a reply is routed like any message, from any node.
const capabilityVolatile = "rabbitmq:volatile-queue"

func asksForReplies(src *wire.Source) bool {
	return src.Dynamic && slices.Contains(src.Capabilities, capabilityVolatile)
}

// replyLinksMax limits a connection's links for direct replies. Their queues need no permission and
// do not count toward max-queues, so only this limit and max-connections bound them.
const replyLinksMax = 256

// declareReplyQueue declares the queue for direct replies, which ends with the link.
func (l *link) declareReplyQueue() (name string, err error) {
	c := l.s.c
	if c.replyLinks >= replyLinksMax {
		return "", raise(wire.ResourceLimitExceeded, "a connection can have at most %d links for direct replies", replyLinksMax)
	}
	name, c.hasOwn = drawName(topic.ReplyToName+"."), true
	_, err = c.srv.o.Queues.Declare(c.Waits, queue.Declaration{Namespace: c.vhost, Name: name, Exclusive: true, ServerNamed: true, Owner: c.owner})
	if err == nil {
		l.ownQueue = name
		c.replyLinks++
	}
	return name, err
}

// describeReplyQueue tells a responder that its requester, on any connection, is still waiting. It
// reveals nothing about that connection's messages.
func (c *connection) describeReplyQueue(name string) (reply, error) {
	_, err := c.srv.o.Queues.Declare(c.Waits, queue.Declaration{Namespace: c.vhost, Name: name, Passive: true})
	if err != nil && !errtype.Is[*queue.LockedError](err) {
		return reply{}, err
	}
	t := &topic.Topic{Namespace: c.vhost, Name: name, AutoDelete: true, Owner: c.owner}
	return c.describeQueue(t, queue.Status{Consumers: 1}, "classic", message.Table{}), nil
}
