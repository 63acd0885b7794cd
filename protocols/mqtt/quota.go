package mqtt

import (
	"time"

	"github.com/polylog-broker/polylog/viewlayer/quota"
)

// MQTT has no throttle time. A client that publishes more than its user's quota is not read for a
// while. If a client receives more than its quota, its session falls behind, like that of a slow
// client.

// awaitQuota stores and acknowledges the published messages, and waits out the client's quota.
func (c *connection) awaitQuota() error {
	if err := c.flush(); err != nil {
		return err
	}
	c.wake()
	ending := c.ending()
	for pause := c.meter.Pause(quota.Produce); pause > 0; pause = c.meter.Pause(quota.Produce) {
		select {
		case <-time.After(min(pause, quota.Step)):
		case <-ending:
			return c.setReadDeadline() // returns the reason
		}
	}
	return nil
}

// awaitPublishDelay waits until consumers have had time to reconnect after a restore. If the
// connection ends first, a QoS 0 message is stored without waiting, because the client would not
// resend it.
func (c *connection) awaitPublishDelay(isAcknowledged bool) error {
	delay := c.meter.PublishDelay()
	if delay == 0 {
		return nil
	}
	if err := c.flush(); err != nil {
		return err
	}
	c.wake()
	select {
	case <-time.After(delay):
	case <-c.ending():
		if isAcknowledged {
			return c.setReadDeadline() // returns the reason
		}
	}
	return nil
}

// isThrottled reports whether deliveries must wait for the quota, and wakes the session afterwards.
func (c *connection) isThrottled() bool {
	pause := c.meter.Pause(quota.Fetch)
	if pause > 0 {
		c.meter.Remind(pause, c.wake)
	}
	return pause > 0
}
