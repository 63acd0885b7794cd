package amqp

import (
	"net"

	"github.com/polylog-broker/polylog/viewlayer/quota"
)

// AMQP has no throttle time. A connection that publishes more than its user's quota is not read for
// a while, and the consumers of one that gets more are given nothing.

// charge counts bytes that the reader has taken or sent. The reader pauses before the next frame.
func (c *connection) charge(kind quota.Kind, bytes int) {
	if c.meter.Charge(kind, float64(bytes)) {
		c.overQuota = append(c.overQuota, kind)
	}
}

// awaitQuota waits until what was charged fits the quota.
func (c *connection) awaitQuota() error {
	for pause := c.meter.Pause(c.overQuota...); pause > 0; pause = c.meter.Pause(c.overQuota...) {
		if !c.Pause(min(pause, quota.Step)) {
			return net.ErrClosed
		}
		c.noteAlive()
		if err := c.RunEvents(); err != nil {
			return err
		}
	}
	c.overQuota = c.overQuota[:0]
	return nil
}

// isThrottled reports whether the consumer must wait for its quota, and wakes it afterwards.
func (c *consumer) isThrottled() bool {
	conn := c.ch.c
	pause := conn.meter.Pause(quota.Fetch)
	if pause > 0 {
		conn.starve(c)
		conn.meter.Remind(pause, conn.drained)
	}
	return pause > 0
}
