package amqp

import (
	"errors"
	"time"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// rights returns the principal of an open connection. Any goroutine may call it.
func (c *connection) rights() *access.Principal { return c.principal.Load() }

// adopt makes p the connection's principal, and follows the changes of its rights.
func (c *connection) adopt(p *access.Principal) {
	if c.stopWatching != nil {
		c.stopWatching()
	}
	c.principal.Store(p)
	c.route.Publisher = p
	c.stopWatching = p.Watch(c.rightsChanged)
	if p.Err() != nil {
		c.rightsChanged()
	}
}

// rightsChanged has the reader check the connection again. Any goroutine may call it.
func (c *connection) rightsChanged() {
	if !c.recheckDue.Swap(true) {
		c.Post(c.recheck)
	}
	if c.rights().Err() != nil && !c.cutDue.Swap(true) {
		// The reader may be waiting for room on the disk, or for a client that does not read.
		time.AfterFunc(2*c.s.limits.CloseTimeout, func() {
			c.cutDue.Store(false)
			if c.Waits.Err() == nil && c.rights().Err() != nil {
				c.Cut()
			}
		})
	}
}

// recheck closes a connection that has lost its vhost, and cancels the consumers that have lost
// their queue.
func (c *connection) recheck() error {
	c.recheckDue.Store(false)
	if err := c.rights().Err(); errors.Is(err, access.ErrExpired) {
		return raise(wire.NotAllowed, "credential expired")
	} else if err != nil {
		return raise(wire.ConnectionForced, "%v", err)
	}
	for _, ch := range c.channels {
		if err := ch.finishBackground(); err != nil {
			return err
		}
		if err := c.onChannel(ch, ch.recheckConsumers()); err != nil {
			return err
		}
	}
	return nil
}

// recheckConsumers cancels the consumers that are no longer allowed. A client that does not
// understand a cancel loses the channel instead, because it would wait for ever.
func (ch *channel) recheckConsumers() error {
	for tag, to := range ch.consumers {
		err := ch.c.rights().Allow(to.needs, access.Topic(to.source.Topic()))
		switch {
		case err == nil:
			to.wake() // it may have been refused credit while the right was gone
		case !ch.c.can.consumerCancel:
			return err
		default:
			ch.drop(tag, to) // it is logged, and Reserve gives the consumer nothing more
			ch.write(&wire.BasicCancel{ConsumerTag: to.tag, NoWait: true})
		}
	}
	return nil
}

// isAllowed reports whether the consumer may still get messages. Any goroutine may call it.
func (c *consumer) isAllowed() bool {
	p := c.ch.c.rights()
	if p.MayUse(c.needs, c.source.Topic()) {
		return true
	}
	c.ch.c.rightsChanged() // the queue's settings may have changed, and not the table
	return false
}
