package amqp

import (
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// converterKept is the maximum delivery size after which a channel keeps its converter's memory.
const converterKept = 1 << 20

// Evicted drops bodies and transactions at once, because a silent client will not answer the close.
func (c *connection) Evicted() error {
	for _, ch := range c.channels {
		ch.takeTx()
		ch.forgetContent()
	}
	c.countReceived()
	return raise(wire.ResourceError, "%v", budget.ErrEvicted)
}

// received returns the memory that the reserved bodies and the open transactions need.
func (c *connection) received() int { return budget.ForIncoming(c.reserved + c.uncommitted) }

func (c *connection) countReceived() { c.SetReceived(c.received()) }

// growBody makes room for n more bytes of a body that spans several frames. The whole body is
// reserved once the connection has sent more than a small amount, so announcing a message reserves
// nothing.
func (ch *channel) growBody(n int) error {
	c, t := ch.c, &ch.content
	need := len(t.body) + n
	whole := need + int(t.left)
	if t.reserved == 0 && c.unfinished+n > budget.Small {
		t.reserved = whole
		c.reserved += whole
		if err := c.AwaitMemory(c.received()); err != nil {
			return err
		}
	}
	if need > cap(t.body) {
		t.body = budget.Regrow(t.body, min(whole, 8*need))
	}
	return nil
}

// chargeTx counts the message that was just added to the channel's transaction.
func (ch *channel) chargeTx() error {
	if ch.content.reserved > 0 {
		return nil // the transaction inherits the body's reservation in forgetContent
	}
	return ch.c.AwaitMemory(ch.c.received())
}

// forgetDelivered drops the channel's pointers into the queue's read buffer after a delivery of the
// given size, so that an idle channel keeps no large message in memory. The caller holds
// channel.out.
func (ch *channel) forgetDelivered(bytes int) {
	ch.delivered = message.Delivered{}
	if bytes > converterKept {
		ch.converter = message.Converter{PropertiesMax: ch.converter.PropertiesMax}
	}
}

func (c *connection) TellBlocked(reason string) {
	if c.can.blocked {
		c.write(&wire.ConnectionBlocked{Reason: []byte(reason)})
	}
}

func (c *connection) TellUnblocked() {
	if c.can.blocked {
		c.write(&wire.ConnectionUnblocked{})
	}
}

const (
	// usualCount is how many channels per connection, and consumers per channel, are allowed even when
	// the broker's state is at its memory limit. That lets clients still drain and delete queues.
	usualCount = 4
	// These are the approximate memory sizes of a channel and a consumer.
	channelBytes, consumerBytes = 2 << 10, 1 << 10
)

func (c *connection) admitChannel() error {
	if len(c.channels) < usualCount {
		return nil
	}
	return c.s.o.Store.Memory().AdmitState(channelBytes)
}

func (ch *channel) admitConsumer(argumentBytes int) error {
	if len(ch.consumers) < usualCount && argumentBytes < consumerBytes {
		return nil
	}
	return ch.c.s.o.Store.Memory().AdmitState(consumerBytes + argumentBytes)
}
