package amqp

import (
	"sync"

	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// converterKept is the size of a delivery up to which a channel reuses its converter.
const converterKept = 1 << 20

// openAccounts makes the connection count what it holds in the broker's memory budget.
func (c *connection) openAccounts() {
	b := c.s.o.Store.Memory()
	c.receiving = b.Account(budget.Incoming, func() { c.Post(c.evict) })
	c.getting = b.Account(budget.Outgoing, nil)
	c.out.Charge(b.Account(budget.Outgoing, func() {
		c.s.o.log.Warnf("connection %s: closed: %v", c.name, budget.ErrEvicted)
		c.Cut()
	}))
}

// closeAccounts follows the end of the publisher's goroutine and of the pulse.
func (c *connection) closeAccounts() {
	c.receiving.Set(0)
	c.publisher.Release()
}

// evict drops bodies and transactions at once, because a silent client will not answer the close.
func (c *connection) evict() error {
	for _, ch := range c.channels {
		ch.takeTx()
		ch.forgetContent()
	}
	c.countReceived()
	return raise(wire.ResourceError, "%v", budget.ErrEvicted)
}

// received returns the memory that the reserved bodies and the open transactions need.
func (c *connection) received() int { return budget.ForIncoming(c.reserved + c.uncommitted) }

func (c *connection) countReceived() { c.receiving.Set(c.received()) }

// growBody makes room for n more bytes of a body of several frames. The whole body is reserved once
// the connection has sent more than a small amount, so announcing a message reserves nothing.
func (ch *channel) growBody(n int) error {
	c, t := ch.c, &ch.content
	need := len(t.body) + n
	whole := need + int(t.left)
	if t.reserved == 0 && c.unfinished+n > budget.Small {
		t.reserved = whole
		c.reserved += whole
		if err := c.awaitMemory(); err != nil {
			return err
		}
	}
	if need > cap(t.body) {
		t.body = append(make([]byte, 0, min(whole, 8*need)), t.body...)
	}
	return nil
}

// chargeTx counts the message that was just added to the channel's transaction.
func (ch *channel) chargeTx() error {
	if ch.content.reserved > 0 {
		return nil // the transaction inherits the body's reservation in forgetContent
	}
	return ch.c.awaitMemory()
}

// awaitMemory stops reading until the budget has granted what the connection has received.
func (c *connection) awaitMemory() error {
	block := func() { c.block("low on memory") }
	return c.AwaitMemory(c.receiving, c.received(), block, c.noteAlive, c.unblock)
}

// forgetDelivered drops the channel's pointers into the queue's read buffer after a delivery of so
// many bytes, so that an idle channel keeps no large message in memory. The channel's out is held.
func (ch *channel) forgetDelivered(bytes int) {
	ch.delivered = message.Delivered{}
	if bytes > converterKept {
		ch.converter = message.Converter{PropertiesMax: ch.converter.PropertiesMax}
	}
}

// blockage counts the reasons for which a connection is blocked. The reader can wait for memory
// while the publisher waits for the disk.
type blockage struct {
	mu      sync.Mutex
	reasons int
}

func (c *connection) block(reason string) {
	c.s.counts.publishersBlocked.Add(1)
	c.blocked.mu.Lock()
	defer c.blocked.mu.Unlock()
	c.listed.Blocked.Store(true)
	if c.blocked.reasons++; c.blocked.reasons == 1 && c.can.blocked {
		c.write(&wire.ConnectionBlocked{Reason: []byte(reason)})
	}
}

func (c *connection) unblock() {
	c.blocked.mu.Lock()
	defer c.blocked.mu.Unlock()
	c.blocked.reasons--
	c.listed.Blocked.Store(c.blocked.reasons > 0)
	if c.blocked.reasons == 0 && c.can.blocked {
		c.write(&wire.ConnectionUnblocked{})
	}
}

const (
	// usualCount is how many channels a connection, and how many consumers a channel, may have
	// although the broker's state is at its limit. So clients can still drain and delete queues.
	usualCount = 4
	// A channel and a consumer take about so much memory.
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
