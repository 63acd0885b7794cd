package amqp

import (
	"container/list"
	"context"
	"slices"
	"sync/atomic"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/quota"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// consumer is one consumer of a channel: the sink of its queue's messages. The queue's goroutine
// calls it.
type consumer struct {
	ch     *channel
	tag    []byte
	noAck  bool
	origin message.Origin                 // the part that is the same for all deliveries
	queue  atomic.Pointer[queue.Consumer] // nil until Consume has returned
	source *queue.Queue
	needs  access.Right // on the source, for as long as it consumes

	starved bool // it is in the connection's list, whose lock guards it

	// The channel's ledger guards these.
	ready  bool          // consume-ok is written
	limit  int           // its prefetch, 0: none
	used   int           // of it: reserved and unacknowledged
	full   bool          // it was refused for its own prefetch
	inLine *list.Element // its place in the ledger's line
}

const (
	sizeAtFirst = 4 << 10 // the assumed size of a delivery, until one was measured
	sizeLeast   = 128     // the smallest size that is assumed for a delivery
	framesAbout = 512     // what method, header and frames of most take beside the body
)

// wake makes the queue ask again.
func (c *consumer) wake() {
	if q := c.queue.Load(); q != nil {
		q.Wake()
	}
}

// Reserve sets aside credit for messages, as far as there is room for them in the writer.
func (c *consumer) Reserve(n int) int {
	ch := c.ch
	if !c.isAllowed() { // the connection's reader may be too busy to cancel the consumer
		return 0
	}
	if c.isThrottled() {
		return 0
	}
	room := ch.c.out.Room()
	if room <= 0 {
		ch.c.starve(c)
		// Room may have come between the two, and nobody would tell.
		if room = ch.c.out.Room(); room <= 0 {
			return 0
		}
	}
	return ch.ledger.reserve(c, min(n, 1+ch.c.Meter.Portion(quota.Fetch, room)/int(ch.size.Load())))
}

// cancel ends the consumer at its queue in the given way, and logs a failure.
func (c *consumer) cancel(how func(*queue.Consumer, context.Context) error) error {
	err := how(c.queue.Load(), c.ch.c.Waits)
	if err != nil {
		c.ch.c.s.o.Logf("connection %s: cancelling consumer '%s': %v", c.ch.c.Name, c.tag, err)
	}
	return err
}

// Release gives credit back.
func (c *consumer) Release(n int) { c.ch.ledger.release(c, n) }

// Deliver writes messages to the client. Each is in the ledger before its first byte is written.
func (c *consumer) Deliver(ds []queue.Delivery) int {
	ch := c.ch
	ch.out.Lock()
	defer ch.out.Unlock()
	tag, ok := ch.ledger.enter(c, ds)
	if !ok {
		return 0
	}
	estimate := 0
	for i := range ds {
		estimate += wire.ContentBytes(framesAbout, len(ds[i].Record.Value), ch.c.frameMax)
	}
	b := slices.Grow(ch.c.out.Begin(), estimate)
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
	if c.noAck {
		c.source.CountDeliveries(topic.DeliveredNoAck, ds)
	} else {
		c.source.CountDeliveries(topic.Delivered, ds)
	}
	return len(ds)
}

// appendDelivery appends the frames of one delivery. The channel's out is held.
func (c *consumer) appendDelivery(b []byte, d *queue.Delivery, tag uint64) []byte {
	ch := c.ch
	ch.convert(d, c.origin)
	m := wire.BasicDeliver{
		ConsumerTag: c.tag, DeliveryTag: tag, Redelivered: d.Redelivered, Exchange: ch.delivered.Exchange, RoutingKey: ch.delivered.RoutingKey,
	}
	return wire.AppendContent(m.AppendFrame(b, ch.id), ch.id, ch.delivered.Properties, ch.delivered.Body, ch.c.frameMax)
}

// convert makes ch.delivered what the client gets of a message. The channel's out is held.
func (ch *channel) convert(d *queue.Delivery, o message.Origin) {
	if err := ch.converter.ToAMQP(d.Record, d.Timestamp, d.Origin(o), &ch.delivered); err != nil {
		panic("amqp: a queue's name is no routing key: " + err.Error()) // names are short strings: they came in as such, or Kafka bounds them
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

// Cancelled tells the client that its queue was deleted, if it understands that.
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
