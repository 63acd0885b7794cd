package amqpconn

import (
	"net"

	"github.com/polylog-broker/polylog/viewlayer/quota"
)

// AMQP has no throttle time. A connection that publishes more than its user's quota is not read for
// a while. A connection that consumes more than its quota gets no deliveries for a while.

// Charge counts bytes that the reader has received or sent. It pauses before the next frame.
func (c *Conn) Charge(kind quota.Kind, bytes int) {
	if c.Meter.Charge(kind, float64(bytes)) {
		c.overQuota = append(c.overQuota, kind)
	}
}

// IsOverQuota reports whether the reader must call AwaitQuota before the next frame.
func (c *Conn) IsOverQuota() bool { return len(c.overQuota) > 0 }

// AwaitQuota waits until the charged bytes fit the quota. After each step of the wait, it notes
// that the client is alive and runs the posted work.
func (c *Conn) AwaitQuota(runEvents func() error) error {
	for pause := c.Meter.Pause(c.overQuota...); pause > 0; pause = c.Meter.Pause(c.overQuota...) {
		if !c.Pause(min(pause, quota.Step)) {
			return net.ErrClosed
		}
		c.dialect.NoteAlive()
		if err := runEvents(); err != nil {
			return err
		}
	}
	c.overQuota = c.overQuota[:0]
	return nil
}

// AwaitPublishDelay blocks the connection until consumers have had time to reconnect after a
// restore. The reader calls it before it routes a message, and cannot run events at that point. If
// the client is gone, its messages are stored without waiting, because waiting would only lose
// them.
func (c *Conn) AwaitPublishDelay() error {
	delay := c.Meter.PublishDelay()
	if delay == 0 || c.IsGone() {
		return nil
	}
	c.Block("consumers are reconnecting after a restore")
	defer c.Unblock()
	for ; delay > 0 && c.Pause(min(delay, quota.Step)); delay = c.Meter.PublishDelay() {
		if reason := c.forced.Load(); reason != nil {
			return c.dialect.Forced(*reason)
		}
		if err := c.checkPrincipal(); err != nil {
			return err
		}
		c.dialect.NoteAlive()
	}
	return nil
}
