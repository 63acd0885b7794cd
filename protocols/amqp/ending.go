package amqp

import (
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// sayGoodbye closes the connection with an error. It sends connection.close, and waits until the
// client responds.
func (c *connection) sayGoodbye(e *exception) {
	if e.code != wire.ConnectionForced {
		c.s.counts.connectionErrors.Add(1)
	}
	logf := c.s.o.log.Infof
	if e.code == wire.InternalError || e.code == wire.ResourceError {
		logf = c.s.o.log.Errorf
	}
	logf("connection %s: closing: %v", c.Name, e)
	c.publisher.Flush() // Flush reports its errors to the publishing channels
	for _, ch := range c.channels {
		ch.silence()
	}
	c.writeClose(e)
	if !e.desynced {
		c.awaitCloseOk(e)
	}
}

func (c *connection) writeClose(e *exception) {
	c.write(&wire.ConnectionClose{ReplyCode: uint16(e.code), ReplyText: e.replyText(), ClassID: e.method.Class(), MethodID: e.method.Method()})
}

// answerClose responds to the client's connection.close, after takeDown. Without confirms, close-ok
// is the client's only sign that its messages are stored, so a loss gets an error instead. It
// returns that exception, or errClosed.
func (c *connection) answerClose(flushErr error) error {
	err := c.settler.Barrier.Loss()
	if err == nil && !amqpconn.IsUnavailable(flushErr) { // takeDown has waited for the majority
		err = flushErr
	}
	if err == nil {
		c.write(&wire.ConnectionCloseOk{})
		return errClosed
	}
	e := explain(err)
	c.writeClose(e)
	return e
}

// requeueReason returns the requeue reason for the messages of a connection or channel that an
// exception closes. The broker's own failures do not count against a message's delivery limit.
func (e *exception) requeueReason() queue.Why {
	if e.code == wire.ConnectionForced || e.code == wire.InternalError || e.blameless {
		return queue.BrokerClosed
	}
	return queue.ChannelClosed
}

// takeDown releases all of the connection's resources. Nothing is delivered to it after takeDown
// returns.
func (c *connection) takeDown(why queue.Why) {
	for _, ch := range c.channels {
		ch.awaitBackground() // there is no client left to report an error to
		ch.silence()
	}
	_ = c.settler.Barrier.Abandon() // answerClose reports the error
	c.s.o.Queues.OwnerLeaving(c.owner)
	c.cancelConsumers(slices.Collect(maps.Values(c.channels))...)
	c.pulse.Stop()
	c.settler.Finish()
	unsynced := false
	for _, ch := range c.channels {
		ch.release(why)
		unsynced = unsynced || ch.unsynced
	}
	// This comes after the requeues, because it takes long on a full disk, and requeued messages can
	// be consumed to free space.
	if why == queue.ConnectionLost {
		c.GiveUp()
	}
	if err := c.publisher.Finish(); err != nil {
		c.s.o.log.Warnf("connection %s: unconfirmed messages published just before it closed were lost: %v", c.Name, err)
	}
	if c.hasOwn {
		if err := c.s.o.Queues.OwnerGone(c.Waits, c.owner); err != nil {
			c.s.o.log.Warnf("connection %s: its exclusive queues could not be deleted: %v", c.Name, err)
		}
	}
	if unsynced && why != queue.ConnectionLost {
		if err := c.MakeDurable(); err != nil {
			c.s.o.log.Warnf("connection %s: acknowledgements sent just before it closed may be lost: %v", c.Name, err)
		}
	}
	c.s.counts.channels.Add(-int64(len(c.channels)))
	c.show(func() { c.channels = nil })
}

// cancelConsumers cancels all consumers of some channels. It cancels many concurrently, because
// each needs a round trip to the other nodes. Nothing more is delivered to the consumers that were
// cancelled successfully. The caller releases the channels afterwards.
func (c *connection) cancelConsumers(chs ...*channel) {
	var leaving []*consumer
	for _, ch := range chs {
		for tag, to := range ch.consumers {
			ch.remove(tag)
			leaving = append(leaving, to)
		}
	}
	if len(leaving) == 0 {
		return
	}
	consumers := make([]*queue.Consumer, len(leaving))
	for i, to := range leaving {
		consumers[i] = to.Queue.Load()
	}
	c.CancelBeforeClose(consumers, c.beforeLeaving(leaving...))
}
