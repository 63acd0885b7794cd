package amqp

import (
	"errors"
	"time"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// The specification has the broker discard the frames that follow its connection.close. A publisher
// without confirms would then lose its messages in flight at every restart. A stopping broker
// therefore stores these late publishes, as if its close had been sent after them. That ends with
// the first request that it must drop, so that no request takes effect without the earlier ones.
// If the client still publishes after that, its socket is closed.

// lateFrames is the state of a connection after the broker's connection.close.
type lateFrames struct {
	stores    bool // the broker is stopping, and has dropped no request yet
	hasStored bool
	cutoff    stream.Cutoff
}

// awaitCloseOk reads frames until the client answers the broker's connection.close. A client that
// has caused the error itself is never cut off, so that it learns of its mistake.
func (c *connection) awaitCloseOk(e *exception) {
	late := lateFrames{stores: e.code == wire.ConnectionForced && c.s.isStopping.Load()}
	defer late.cutoff.Stop()
	deadline := time.Now().Add(c.s.limits.CloseTimeout)
	for {
		c.IgnoreEvents(deadline)
		f, err := c.frames.Next()
		switch {
		case errors.Is(err, amqpconn.ErrEvents):
		case err != nil:
			c.lingerFor = stream.CutoffGrace
			if late.hasStored { // the client publishes, but does not read
				stream.Reset(c.sock)
			}
			return
		case f.Channel != 0:
			if e.requeueReason() == queue.BrokerClosed {
				c.takeLate(f, &late)
			}
		case methodOf(f) == wire.ConnectionCloseOkID:
			return
		case methodOf(f) == wire.ConnectionCloseID: // the client's close crossed ours
			c.write(&wire.ConnectionCloseOk{})
		}
	}
}

// takeLate stores or drops a channel's frame.
func (c *connection) takeLate(f wire.Frame, late *lateFrames) {
	ch := c.channels[f.Channel]
	isPublish := f.Type == wire.FrameHeader || f.Type == wire.FrameBody || methodOf(f) == wire.BasicPublishID
	switch {
	case !isPublish, ch != nil && (ch.confirming || ch.tx != nil): // the client will miss a response
		late.stores = false
	case late.stores && ch != nil && ch.isReady() && !c.IsOverQuota() && ch.take(f) == nil:
		late.hasStored = true
	default:
		late.stores = false
		late.cutoff.Start(c.sock)
	}
}

// isReady reports whether all of the channel's earlier requests have succeeded.
func (ch *channel) isReady() bool {
	return !ch.closing && ch.putOff == nil && ch.outcome == nil && ch.refusal.Load() == nil
}

// methodOf returns the id of a frame's method, or 0 if it has none.
func methodOf(f wire.Frame) wire.MethodID {
	if f.Type != wire.FrameMethod {
		return 0
	}
	id, _, _ := wire.SplitMethod(f.Payload)
	return id
}
