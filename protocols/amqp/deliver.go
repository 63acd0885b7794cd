package amqp

import (
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/quota"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// consumer is one of a channel's consumers, and the sink for its queue's messages. The queue's
// goroutine calls it.
type consumer struct {
	amqpconn.Consumer // the consumer's entry in the channel's ledger

	ch     *channel
	tag    []byte
	origin message.Origin // the part that is the same for all deliveries
	source *queue.Queue
	needs  access.Right // the permission on the source that the consumer must keep
}

const (
	sizeAtFirst = 4 << 10 // the assumed size of a delivery, until one was measured
	sizeLeast   = 128     // the smallest size that is assumed for a delivery
	framesAbout = 512     // typical size of a delivery's method, header and framing
)

// Reserve reserves credit for messages, up to the space in the writer.
func (c *consumer) Reserve(n int) int {
	if n = min(n, c.portion()); n == 0 {
		return 0
	}
	return c.ch.ledger.Reserve(&c.Consumer, n)
}

// Credit returns the credit that Reserve would grant, without taking it from the channel's other
// consumers.
func (c *consumer) Credit(n int) int {
	if n = min(n, c.portion()); n == 0 {
		return 0
	}
	return c.ch.ledger.Credit(&c.Consumer, n)
}

// SharesPrefetch reports whether the channel has one prefetch for several consumers.
func (c *consumer) SharesPrefetch() bool { return c.ch.ledger.SharesPrefetch(&c.Consumer) }

// IsClosing reports whether the consumer or its channel is ending.
func (c *consumer) IsClosing() bool { return c.ch.ledger.IsClosedTo(&c.Consumer) }

// portion returns how many messages fit in the writer.
func (c *consumer) portion() int {
	if !c.isAllowed() { // the connection's reader may be too busy to cancel the consumer
		return 0
	}
	return c.ch.c.Portion(&c.Consumer, int(c.ch.size.Load()))
}

// Release returns unused credit.
func (c *consumer) Release(n int) { c.ch.ledger.Release(&c.Consumer, n) }

// Deliver writes messages to the client. Each is in the ledger before its first byte is written.
func (c *consumer) Deliver(ds []queue.Delivery) int {
	ch := c.ch
	ch.out.Lock()
	defer ch.out.Unlock()
	tag, ok := ch.ledger.Enter(&c.Consumer, ds)
	if !ok {
		return 0
	}
	estimate := 0
	for i := range ds {
		estimate += wire.ContentBytes(framesAbout, len(ds[i].Record.Value), ch.c.frameMax)
	}
	b := ch.c.out.BeginFor(estimate)
	before := len(b)
	for i := range ds {
		b = c.appendDelivery(b, &ds[i], tag+uint64(i))
	}
	ch.forgetDelivered(estimate)
	size := int64((len(b) - before) / len(ds))
	ch.size.Store(max(sizeLeast, size, (3*ch.size.Load()+size)/4))
	ch.c.out.End(b)
	ch.c.Meter.Charge(quota.Fetch, float64(len(b)-before))
	ch.c.s.counts.delivered.Add(int64(len(ds)))
	if c.NoAck {
		c.source.CountDeliveries(topic.DeliveredNoAck, ds)
	} else {
		c.source.CountDeliveries(topic.Delivered, ds)
	}
	return len(ds)
}

// appendDelivery appends the frames of one delivery. The caller holds channel.out.
func (c *consumer) appendDelivery(b []byte, d *queue.Delivery, tag uint64) []byte {
	ch := c.ch
	ch.convert(d, c.origin)
	m := wire.BasicDeliver{
		ConsumerTag: c.tag, DeliveryTag: tag, Redelivered: d.Redelivered, Exchange: ch.delivered.Exchange, RoutingKey: ch.delivered.RoutingKey,
	}
	return wire.AppendContent(m.AppendFrame(b, ch.id), ch.id, ch.delivered.Properties, ch.delivered.Body, ch.c.frameMax)
}

// convert converts a message to the form that the client gets, in ch.delivered. The caller holds
// channel.out.
func (ch *channel) convert(d *queue.Delivery, o message.Origin) {
	if err := ch.converter.ToAMQP(d.Record, d.Timestamp, d.Origin(o), &ch.delivered); err != nil {
		panic("amqp: a queue's name is not a valid routing key: " + err.Error()) // names fit in short strings, because they arrived as such or Kafka limits them
	}
}

// Failed closes the channel, because basic.cancel cannot carry a reason.
func (c *consumer) Failed(err error) {
	ch := c.ch
	ch.c.Post(func() error {
		if ch.consumers[string(c.tag)] != c {
			return nil
		}
		return ch.fail(&exception{code: wire.PreconditionFailed, text: "the broker's log is damaged: " + err.Error()})
	})
}

// Cancelled tells the client that its queue was deleted, if the client supports consumer cancel
// notifications.
func (c *consumer) Cancelled(string) {
	ch := c.ch
	ch.c.Post(func() error {
		tag := string(c.tag)
		if ch.consumers[tag] != c {
			return nil
		}
		ch.drop(tag, c) // the queue is gone
		if ch.c.can.consumerCancel {
			ch.write(&wire.BasicCancel{ConsumerTag: c.tag, NoWait: true})
		}
		return nil
	})
}
