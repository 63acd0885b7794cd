package amqp10

import (
	"cmp"
	"errors"
	"io"
	"os"
	"time"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// lingerMax is how long the broker keeps a socket open after it has sent close.
const lingerMax = time.Second

// end closes the connection after the error that ended its handshake or its read loop.
func (c *connection) end(err error) {
	linger := lingerMax
	switch {
	case errors.Is(err, errClosed):
		var answer wire.Close
		loss := c.publisher.Flush()
		for _, s := range c.sessions {
			loss = cmp.Or(loss, s.barrier.Loss())
		}
		c.takeDown(queue.ChannelClosed)
		if loss = cmp.Or(loss, c.PublishFailure()); loss != nil {
			answer.Error = explain(loss)
		}
		answer.Error = c.fitting(cmp.Or(answer.Error, c.uncertain))
		c.pulse.Stop()
		c.write(&answer)
	case errtype.Is[*wire.Error](err):
		e := explain(err)
		c.sayGoodbye(e)
		c.takeDown(requeueReason(e))
		if c.awaitClose(e) {
			linger = stream.CutoffGrace // the client has had its time, and may be publishing
		}
	default:
		c.logLoss(err)
		c.takeDown(queue.ConnectionLost)
		c.pulse.Stop()
	}
	c.awaiting.Wait() // a late event would end the linger
	c.SetReceived(0)
	c.publisher.Release()
	c.closeSocket(errors.Is(err, errClosed) || errors.Is(err, errRefused) || errtype.Is[*wire.Error](err), linger)
}

func (c *connection) logLoss(err error) {
	log := c.srv.o.log
	switch writeErr := c.out.Err(); {
	case errors.Is(writeErr, os.ErrDeadlineExceeded): // closeSocket logs it
	case writeErr != nil:
		log.Infof("connection %s: lost: %v", c.Name, writeErr)
	case errors.Is(err, os.ErrDeadlineExceeded) && c.opened:
		c.srv.counts.heartbeatsMissed.Add(1)
		log.Infof("connection %s: closed after missed heartbeats: nothing received from the client for %v (two intervals)", c.Name, 2*c.srv.limits.Heartbeat)
	case errors.Is(err, os.ErrDeadlineExceeded):
		log.Infof("connection %s: closed, the handshake did not complete within %v", c.Name, c.srv.limits.HandshakeTimeout)
	case errors.Is(err, io.EOF) && !c.opened, errors.Is(err, amqpconn.ErrEvents), errors.Is(err, errLogged):
	case errors.Is(err, errRefused):
		log.Warnf("connection %s: %v", c.Name, err)
	default:
		log.Infof("connection %s: lost: %v", c.Name, err)
	}
}

// sayGoodbye sends the outcomes of the published messages, and then close with an error.
func (c *connection) sayGoodbye(e *wire.Error) {
	if e.Condition != wire.ConnectionForced {
		c.srv.counts.connectionErrors.Add(1)
	}
	logf := c.srv.o.log.Infof
	if e.Condition == wire.InternalError {
		logf = c.srv.o.log.Errorf
	}
	logf("connection %s: closing: %v", c.Name, e)
	c.publisher.Flush() // the connection ends anyway
	for _, s := range c.sessions {
		s.silence()
	}
	c.pulse.Stop()
	c.write(&wire.Close{Error: c.fitting(e)})
}

// awaitClose drops frames until the client answers the broker's close, and reports whether the
// time was up first. A client that keeps sending pre-settled messages is cut off, unless it has
// caused the error itself and must learn of its mistake.
func (c *connection) awaitClose(e *wire.Error) (hasTimedOut bool) {
	var cutoff stream.Cutoff
	defer cutoff.Stop()
	deadline := time.Now().Add(c.srv.limits.CloseTimeout)
	for {
		c.IgnoreEvents(deadline)
		f, err := c.nextFrame(wire.FrameAMQP)
		if _, closed := f.performative.(*wire.Close); closed || err != nil && !errors.Is(err, amqpconn.ErrEvents) {
			return errors.Is(err, os.ErrDeadlineExceeded)
		}
		if t, is := f.performative.(*wire.Transfer); is && t.Settled && requeueReason(e) == queue.BrokerClosed {
			cutoff.Start(c.sock)
		}
	}
}

// takeDown releases all of the connection's resources. No session writes a frame after it returns.
func (c *connection) takeDown(why queue.Why) {
	for _, s := range c.sessions {
		s.silence()
	}
	c.srv.o.Queues.OwnerLeaving(c.owner)
	for _, s := range c.sessions {
		s.release(why)
	}
	// This follows the requeues, because it takes long on a full disk, and requeued messages can be
	// consumed to free space.
	if why == queue.ConnectionLost || c.waitsInVain() {
		c.GiveUp()
	}
	if err := c.publisher.Finish(); err != nil {
		c.srv.o.log.Warnf("connection %s: unconfirmed messages published just before it closed may be lost: %v", c.Name, err)
	}
	if c.hasOwn {
		if err := c.srv.o.Queues.OwnerGone(c.Waits, c.owner); err != nil {
			c.srv.o.log.Warnf("connection %s: its exclusive queues could not be deleted: %v", c.Name, err)
		}
	}
	c.srv.counts.sessions.Add(-int64(len(c.sessions)))
	c.show(func() { c.sessions = nil })
}

// waitsInVain reports whether a closing connection's publisher is blocked, and holds only messages
// that expect an outcome. The client will get no outcome, so it knows that they may not be stored.
func (c *connection) waitsInVain() bool {
	return !c.trusts && c.publisher.IsBlocked()
}

// closeSocket flushes the output and closes the socket. A client that was sent close gets a moment
// to read it, because closing a socket with unread input discards the unsent output.
func (c *connection) closeSocket(reported bool, linger time.Duration) {
	if !c.CloseWriter() {
		return
	}
	if half, ok := c.sock.(interface{ CloseWrite() error }); ok && reported && !c.IsGone() && half.CloseWrite() == nil {
		c.IgnoreEvents(time.Now().Add(linger))
		io.Copy(io.Discard, c.sock) // the result does not matter
	}
}
