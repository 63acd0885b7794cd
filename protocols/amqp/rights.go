package amqp

import (
	"errors"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// Forced implements amqpconn.Dialect.
func (c *connection) Forced(reason string) error { return raise(wire.ConnectionForced, "%s", reason) }

// Expired implements amqpconn.Dialect.
func (c *connection) Expired() error { return raise(wire.NotAllowed, "credential expired") }

// RecheckConsumers implements amqpconn.Dialect.
func (c *connection) RecheckConsumers() error {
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
// understand a cancel loses the channel instead, because it would wait forever.
func (ch *channel) recheckConsumers() error {
	for tag, to := range ch.consumers {
		err := ch.c.Rights().Allow(to.needs, access.Topic(to.source.Topic()))
		switch {
		case err == nil:
			to.Wake() // the consumer may have been refused credit while it lacked the permission
		case !ch.c.can.consumerCancel, errors.Is(err, access.ErrUndecided):
			return err
		default:
			// Any other error is logged, and Reserve gives the consumer nothing more.
			if err := ch.drop(tag, to); amqpconn.IsUnavailable(err) {
				return err
			}
			ch.write(&wire.BasicCancel{ConsumerTag: to.tag, NoWait: true})
		}
	}
	return nil
}

// isAllowed reports whether the consumer may still get messages. Any goroutine may call it.
func (c *consumer) isAllowed() bool {
	p := c.ch.c.Rights()
	if p.MayUse(c.needs, c.source.Topic()) {
		return true
	}
	c.ch.c.RightsChanged() // the queue's settings may have changed, even if the access table has not
	return false
}
