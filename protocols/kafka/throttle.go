package kafka

import (
	"context"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/quota"
)

// A client that exceeds a quota gets its response immediately, with a throttle time. Its connection
// is not read during that time, so a client that ignores the time waits as well (KIP-219).

// throttle is the state of a connection's quotas. It belongs to the reading goroutine.
type throttle struct {
	meter  *quota.Meter  // nil before the login
	worked time.Duration // time spent on the previous request that is not charged yet
}

func pauseOf(m *quota.Meter) time.Duration {
	return m.Pause(quota.Produce, quota.Fetch, quota.Work, quota.Partitions)
}

func (c *call) throttleMillis() int32 { return int32(pauseOf(c.meter).Milliseconds()) }

// meterFor returns the meter of a request. It is called before the connection takes the client id.
func (c *connection) meterFor(clientID string) *quota.Meter {
	t := &c.throttle
	if (t.meter == nil || clientID != c.clientID) && c.principal() != nil {
		t.meter = c.server.opts.Quotas.ClientMeter(c.account.user, clientID).WithAliases(c.principal())
	}
	return t.meter
}

// awaitQuota waits until the connection's throttle time is over.
func (c *connection) awaitQuota() error {
	for pause := pauseOf(c.throttle.meter); pause > 0; pause = pauseOf(c.throttle.meter) {
		if err := c.pauseReading(min(pause, quota.Step)); err != nil {
			return err
		}
	}
	return nil
}

// pauseReading waits, and returns an error if the broker stops or the connection ends first.
func (c *connection) pauseReading(d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-c.server.draining:
		return errDrain
	case <-c.ctx.Done():
		return context.Cause(c.ctx)
	}
}

// run runs the call's handler. Its time is charged with the next request, whose response can still
// carry the throttle time.
func (c *call) run() {
	c.hold()
	if !c.meter.Limits(quota.Work) {
		c.api.handler(c)
		return
	}
	t, began := &c.conn.throttle, c.server.opts.Now()
	c.meter.Charge(quota.Work, 100*t.worked.Seconds())
	c.api.handler(c)
	t.worked = c.server.opts.Now().Sub(began)
}
