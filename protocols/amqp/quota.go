package amqp

import "github.com/polylog-broker/polylog/viewlayer/quota"

// isThrottled reports whether the consumer must wait for its quota, and wakes it afterwards.
func (c *consumer) isThrottled() bool {
	conn := c.ch.c
	pause := conn.Meter.Pause(quota.Fetch)
	if pause > 0 {
		conn.starve(c)
		conn.Meter.Remind(pause, conn.drained)
	}
	return pause > 0
}
