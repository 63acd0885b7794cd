package sim

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"time"
)

// window is how many bytes may be unread before a writer waits.
const window = 2 << 20

// conn is one end of a TCP connection. Bytes come late but in order, and wait while their link
// is cut.
type conn struct {
	process *Process
	at      netip.AddrPort
	peer    *conn

	in     []packet
	unread int

	closed   bool
	finished bool // it has sent its end
	reset    bool // it has written to a peer that it knew to be closed

	writing bool      // a Write has begun, and others must wait for its end
	sendAt  time.Time // before then, a thin link takes no further packet of this connection

	readBy, writeBy    time.Time
	readable, writable signal
}

type packet struct {
	arrives time.Time
	data    []byte // nil: the end
}

func (c *conn) hearsPeer() bool { return c.peer.process.host.reaches(c.process.host) }

func isPast(t time.Time) bool { return !t.IsZero() && !time.Now().Before(t) }

func (c *conn) Read(p []byte) (n int, err error) {
	mu.Lock()
	defer mu.Unlock()
	for {
		until := c.readBy
		switch {
		case c.closed:
			return 0, socketError("read", c.peer.at, net.ErrClosed)
		case isPast(until):
			return 0, socketError("read", c.peer.at, os.ErrDeadlineExceeded)
		case len(p) == 0:
			return 0, nil
		case len(c.in) == 0 || !c.hearsPeer():
		case isPast(c.in[0].arrives):
			return c.take(p)
		case until.IsZero() || c.in[0].arrives.Before(until):
			until = c.in[0].arrives
		}
		c.readable.await(until)
	}
}

// take copies what has arrived.
func (c *conn) take(p []byte) (n int, err error) {
	if c.in[0].data == nil {
		return 0, io.EOF
	}
	for n < len(p) && len(c.in) > 0 && c.in[0].data != nil && isPast(c.in[0].arrives) {
		first := &c.in[0]
		copied := copy(p[n:], first.data)
		if n, first.data = n+copied, first.data[copied:]; len(first.data) == 0 {
			*first, c.in = packet{}, c.in[1:]
		}
	}
	c.unread -= n
	c.peer.writable.wake()
	return n, nil
}

func (c *conn) Write(p []byte) (n int, err error) {
	mu.Lock()
	defer mu.Unlock()
	for {
		until := c.writeBy
		switch {
		case c.closed:
			return n, socketError("write", c.peer.at, net.ErrClosed)
		case c.reset, c.finished:
			return n, socketError("write", c.peer.at, os.NewSyscallError("write", syscall.EPIPE))
		case isPast(until):
			return n, socketError("write", c.peer.at, os.ErrDeadlineExceeded)
		case len(p) == 0:
			return 0, nil
		case c.peer.unread >= window, c.writing && n == 0:
		case time.Now().Before(c.sendAt):
			if until.IsZero() || c.sendAt.Before(until) {
				until = c.sendAt
			}
		default:
			c.reset = c.peer.closed && c.hearsPeer() && len(c.in) > 0 && isPast(c.in[len(c.in)-1].arrives)
			part := p[n:]
			if len(thinLinks(c.process.host, c.peer.process.host)) > 0 {
				part = part[:min(len(part), thinPacket)]
			}
			c.send(bytes.Clone(part))
			if n += len(part); n == len(p) {
				return n, nil
			}
			if !c.writing {
				c.writing = true
				defer func() { c.writing = false; c.writable.wake() }()
			}
			continue
		}
		c.writable.await(until)
	}
}

func (c *conn) send(data []byte) {
	to := c.peer
	if to.closed {
		return
	}
	leaves := departure(c.process.host, to.process.host, len(data))
	c.sendAt = leaves.Add(-thinQueue)
	to.in = append(to.in, packet{leaves.Add(packetTime()), data})
	to.unread += len(data)
	if len(to.in) == 1 {
		to.readable.wake()
	}
}

// discard drops what has not been read, apart from the peer's end.
func (c *conn) discard() {
	c.in, c.unread = slices.DeleteFunc(c.in, func(p packet) bool { return p.data != nil }), 0
	c.peer.writable.wake()
}

func (c *conn) finish() {
	if !c.finished {
		c.finished = true
		c.send(nil)
	}
}

// CloseWrite ends this direction, as that of *net.TCPConn does.
func (c *conn) CloseWrite() error {
	mu.Lock()
	defer mu.Unlock()
	c.finish()
	return nil
}

func (c *conn) Close() error {
	mu.Lock()
	defer mu.Unlock()
	if c.closed {
		return socketError("close", c.peer.at, net.ErrClosed)
	}
	c.close()
	return nil
}

func (c *conn) close() {
	c.closed = true
	c.discard()
	c.finish()
	conns = slices.DeleteFunc(conns, func(other *conn) bool { return other == c })
	c.readable.wake()
	c.writable.wake()
}

func (c *conn) SetDeadline(t time.Time) error {
	c.SetReadDeadline(t)
	return c.SetWriteDeadline(t)
}

func (c *conn) SetReadDeadline(t time.Time) error  { return setDeadline(&c.readBy, t, &c.readable) }
func (c *conn) SetWriteDeadline(t time.Time) error { return setDeadline(&c.writeBy, t, &c.writable) }

// setDeadline gives the time a monotonic reading, so that it stays when the wall clock jumps.
func setDeadline(deadline *time.Time, t time.Time, waiters *signal) error {
	mu.Lock()
	defer mu.Unlock()
	*deadline = t
	if !t.IsZero() {
		*deadline = time.Now().Add(max(time.Until(t), 0))
	}
	waiters.wake()
	return nil
}

func (c *conn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.at) }
func (c *conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.peer.at) }
