package amqp

import (
	"cmp"
	"slices"

	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/quota"
)

// consume handles basic.consume. As in RabbitMQ, no-local is accepted and ignored.
func (ch *channel) consume(m *wire.BasicConsume) error {
	c := ch.c
	name, err := ch.queueName(m.Queue)
	if err != nil {
		return err
	}
	args, _, err := message.ParseTable(m.Arguments)
	if err != nil {
		return err
	}
	tag := string(m.ConsumerTag)
	if tag == "" {
		tag = drawName("amq.ctag-")
	}
	if _, used := ch.consumers[tag]; used {
		return raise(wire.NotAllowed, "attempt to reuse consumer tag '%s'", tag)
	}
	if err := cmp.Or(c.settled(), ch.admitConsumer(len(m.Arguments))); err != nil {
		return err
	}
	isReply := name == replyToName // the reply queue is the channel's own, and needs no permission
	if isReply {
		if name, err = ch.declareReplyQueue(tag, m.NoAck); err != nil {
			return err
		}
		args = message.Table{} // RabbitMQ ignores the arguments too
	}
	q, err := c.s.o.Queues.Find(c.vhost, name, c.owner)
	if err != nil {
		return cmp.Or(c.s.o.Queues.Allow(c.Rights(), access.Read, name), err)
	}
	if args, err = c.declared.Arguments(q, args); err != nil {
		return err
	}
	to := &consumer{ch: ch, tag: []byte(tag), origin: originOf(q), source: q}
	to.NoAck, to.Limit = m.NoAck, ch.prefetch
	if !isReply {
		to.needs = q.RightsToConsume(args)
		if m.Exclusive {
			to.needs |= q.RightsToExclude()
		}
	}
	if err := c.Rights().Allow(to.needs, access.Topic(q.Topic())); err != nil {
		return err
	}
	if to.origin.Streamed = q.Streams(args); to.origin.Streamed && to.Limit == 0 && !m.NoAck {
		return raise(wire.PreconditionFailed, "consumer prefetch count is not set for stream queue '%s' in vhost '%s'", name, c.vhost)
	}
	of, err := q.Consume(c.Waits, queue.Subscription{
		Holder: ch.ledger.Holder, NoAck: m.NoAck, Exclusive: m.Exclusive, Arguments: args.Clone(), Sink: to, Preclaim: true, Replies: isReply,
	})
	if err != nil {
		return err
	}
	to.Queue.Store(of)
	c.show(func() { ch.consumers[tag] = to })
	c.s.counts.consumers.Add(1)
	if m.NoWait {
		err = nil
	} else {
		err = ch.reply(&wire.BasicConsumeOk{ConsumerTag: to.tag})
	}
	ch.ledger.Admit(&to.Consumer) // the client knows the tag now
	return err
}

func originOf(q *queue.Queue) message.Origin {
	t := q.Topic()
	return message.Origin{Topic: t.Name, Retained: !t.IsQueue(), Counted: q.Counted(), Exclusive: t.Owner != ""}
}

// cancel handles basic.cancel. Delivered messages stay with the channel until they are settled. An
// unknown tag is not an error.
func (ch *channel) cancel(m *wire.BasicCancel) error {
	tag := string(m.ConsumerTag)
	if to := ch.consumers[tag]; to != nil {
		// An auto-delete queue is deleted with its consumer, which may auto-delete an exchange.
		if err := ch.c.awaitRouted(); err != nil {
			return err
		}
		if err := ch.drop(tag, to); amqpconn.IsUnavailable(err) {
			return err
		}
	}
	if m.NoWait {
		return nil
	}
	return ch.reply(&wire.BasicCancelOk{ConsumerTag: m.ConsumerTag})
}

// got is the response to a basic.get that is being prepared.
type got struct {
	lease queue.Lease
	wire.BasicGetOk
	content []byte // header and body frames
}

// get handles basic.get. Unlike the other synchronous methods, it does not wait until the channel's
// acks are durable, because a polling worker would wait for an fsync for each job.
func (ch *channel) get(m *wire.BasicGet) error {
	c := ch.c
	name, err := ch.queueName(m.Queue)
	if err != nil {
		return err
	}
	if err := c.beforeGet(); err != nil {
		return err
	}
	q, err := c.s.o.Queues.Find(c.vhost, name, c.owner)
	if err != nil {
		return cmp.Or(c.s.o.Queues.Allow(c.Rights(), access.Consume, name), err)
	}
	if err := c.Rights().Allow(access.Consume, access.Topic(q.Topic())); err != nil {
		return err
	}
	var g got
	left, ok, err := q.Get(c.Waits, ch.ledger.Holder, m.NoAck, func(d *queue.Delivery) {
		ch.out.Lock() // guards the converter
		defer ch.out.Unlock()
		ch.convert(d, originOf(q))
		g.lease, g.Redelivered = d.Lease, d.Redelivered
		m := &ch.delivered
		names := slices.Concat(m.Exchange, m.RoutingKey)
		g.Exchange, g.RoutingKey = names[:len(m.Exchange)], names[len(m.Exchange):]
		g.content = budget.SpareBuffer(wire.ContentBytes(len(m.Properties), len(m.Body), c.frameMax))
		g.content = wire.AppendContent(g.content, ch.id, m.Properties, m.Body, c.frameMax)
		ch.forgetDelivered(len(g.content))
		c.getting.Pin(g.content)
	})
	c.getting.Unpin(g.content) // the writer counts it next
	if err != nil {
		return err
	}
	if !ok {
		c.s.counts.gotNothing.Add(1)
		ch.write(&wire.BasicGetEmpty{})
		return c.out.Await()
	}
	c.s.counts.got.Add(1)
	c.Charge(quota.Fetch, len(g.content))
	g.MessageCount = clamp(left)
	ch.out.Lock()
	g.DeliveryTag = ch.ledger.EnterGot(g.lease, m.NoAck)
	if b := g.AppendFrame(c.out.Begin(), ch.id); len(g.content) > budget.Small {
		c.out.EndWithSpare(b, g.content)
	} else {
		c.out.End(append(b, g.content...))
		budget.Recycle(g.content)
	}
	ch.out.Unlock()
	return c.out.Await()
}
