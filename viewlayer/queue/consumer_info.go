package queue

import (
	"time"

	"github.com/polylog-broker/polylog/viewlayer/message"
)

// ConsumerDescription describes a consumer for the management API.
type ConsumerDescription struct {
	Exclusive bool
	// On a queue with a single active consumer, one of these is set. The first in line counts as
	// active while no consumer is, because it gets the next message.
	SingleActive, Waiting bool
	Timeout               time.Duration // 0: none
	Arguments             message.Table
}

// Describe returns the state of the consumer. Any goroutine may call it.
func (c *Consumer) Describe() ConsumerDescription {
	d := ConsumerDescription{Exclusive: c.reg.exclusive, Timeout: c.timeout, Arguments: c.sub.Arguments}
	if c.streamer == nil && c.q.rules().singleActive {
		active, first := c.q.activeAndNext()
		d.SingleActive = active.key == c.reg.key || active.key == "" && first.key == c.reg.key
		d.Waiting = !d.SingleActive
	}
	return d
}
