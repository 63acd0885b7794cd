package mqtt

import (
	"errors"
	"time"

	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/protocols/stream"
)

const (
	// lastWords is how long the server keeps reading after it has decided to end a connection. The
	// acknowledgements and the DISCONNECT of a client that has just reconnected may still be unread.
	lastWords = 20 * time.Millisecond
	// farewell is how long a client has to read its last packets.
	farewell = 2 * time.Second
)

func (c *connection) disconnect(f wire.Frame) error {
	var p wire.Disconnect
	if err := p.Decode(f); err != nil {
		return err
	}
	if expiry, found := p.Properties.Int(wire.SessionExpiry); found {
		if c.expiry == 0 && expiry > 0 {
			return wire.Errorf(wire.ProtocolError, "the session expiry interval was 0 and cannot be raised")
		}
		c.expiry = c.server.limitExpiry(expiry)
	}
	c.noWill = p.Code == wire.Success
	return errGone
}

// Disconnect implements session.Sink. It may be called from any goroutine.
func (c *connection) Disconnect(reason error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.reason == nil {
		c.reason, c.cutoff = reason, time.AfterFunc(farewell, c.cut)
		if c.ended != nil {
			close(c.ended)
		}
		c.conn.SetReadDeadline(time.Now()) // the read fails too
	}
}

// setReadDeadline prepares a read, and returns the reason if the server is ending the connection.
func (c *connection) setReadDeadline() (reason error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	deadline := c.due
	if c.in.canShrink() && (deadline.IsZero() || time.Until(deadline) > shrinkAfter) {
		deadline = time.Now().Add(shrinkAfter)
	}
	if c.reason != nil {
		if c.lastRead.IsZero() {
			c.lastRead = time.Now().Add(lastWords)
		}
		deadline = c.lastRead
	}
	c.conn.SetReadDeadline(deadline) // the read fails too
	return c.reason
}

func (c *connection) cut() { c.conn.Close() } // nothing is left to lose

// end closes the session, tells the client why, and closes the connection.
func (c *connection) end(cause error) {
	c.server.opts.Clients.Remove(&c.listed)
	c.Disconnect(cause)
	var dropped droppedInput
	dropped.scan(c.in.pending())
	c.releaseInput()
	c.cutoff.Stop() // time spent waiting for the log does not count against the client
	s := c.session.Load()
	if s != nil {
		s.Close(c.expiry, !c.noWill)
	}
	c.cutoff.Reset(farewell)
	defer c.cutoff.Stop()
	defer c.cut()
	reported := !errors.Is(cause, errGone)
	if reported {
		c.tell(cause, s != nil)
	}
	if c.out.Close() == nil && reported {
		c.linger(dropped)
	}
}

// tell counts, logs and sends the reason for which the server ends the connection.
func (c *connection) tell(cause error, connected bool) {
	code, text := explain(cause)
	switch {
	case !connected:
		c.server.refused.Add(1)
	case code == wire.KeepAliveTimeout:
		c.server.silent.Add(1)
	case code == wire.MalformedPacket || code == wire.ProtocolError:
		c.server.violations.Add(1)
	}
	if code != wire.ServerShuttingDown && code != wire.UseAnotherServer && !isLogged(cause) {
		logf := c.server.opts.log.Infof
		switch code {
		case wire.QuotaExceeded, wire.BadUserNameOrPassword:
			logf = c.server.opts.log.Warnf
		case wire.UnspecifiedError: // the client is told that the reason is in the log
			logf = c.server.opts.log.Errorf
		}
		logf("closing the connection of client %.64q from %v: %v", c.client, c.conn.RemoteAddr(), cause)
	}
	switch {
	case !connected:
		c.write(&wire.Connack{Code: connackCode(code), Properties: c.reasonString(text)})
	case c.decoder.Version == wire.V5:
		c.write(&wire.Disconnect{Code: disconnectCode(code), Properties: c.reasonString(text)})
	}
}

// linger reads until the client closes or pauses. Closing a socket with unread input resets the
// connection, and the client could lose the packet with the reason. A publish with QoS 0 cuts that
// short.
func (c *connection) linger(dropped droppedInput) {
	const pause = 500 * time.Millisecond
	half, ok := c.conn.(interface{ CloseWrite() error })
	if !ok || half.CloseWrite() != nil {
		return
	}
	var cutoff stream.Cutoff
	defer cutoff.Stop()
	buf := make([]byte, 4<<10)
	for c.conn.SetReadDeadline(time.Now().Add(pause)) == nil {
		n, err := c.conn.Read(buf)
		if err != nil {
			return
		}
		if dropped.scan(buf[:n]) {
			cutoff.Start(c.conn)
		}
	}
}

// droppedInput follows the packet boundaries in the input of a closing connection, without
// buffering it.
type droppedInput struct {
	inLength bool // the next byte belongs to a packet's remaining length (2.1.4)
	shift    int  // of that byte
	left     uint64
}

// scan consumes input, and reports whether a PUBLISH with QoS 0 begins in it.
func (d *droppedInput) scan(b []byte) (hasQoS0 bool) {
	const qosBits = 0b0110
	for n := 1; len(b) > 0; b, n = b[n:], 1 {
		switch {
		case d.inLength:
			d.left |= uint64(b[0]&0x7f) << d.shift
			d.inLength, d.shift = b[0] >= 0x80, d.shift+7
		case d.left > 0:
			n = int(min(d.left, uint64(len(b))))
			d.left -= uint64(n)
		default:
			hasQoS0 = hasQoS0 || wire.Type(b[0]>>4) == wire.PUBLISH && b[0]&qosBits == 0
			d.inLength, d.shift = true, 0
		}
	}
	return hasQoS0
}
