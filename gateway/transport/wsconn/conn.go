// Package wsconn adapts WebSocket (RFC 6455) connections for the front-ends. MQTT uses a byte
// stream in binary frames, and STOMP marks its own message boundaries (messages.go).
//
// Like a TLS connection, a Conn wraps an accepted connection and performs the handshake on the
// first Read. The listener's limits and the protocol's timeouts therefore cover the handshake, and
// no HTTP server is needed. A Conn never buffers payload, regardless of the declared frame length.
// After the handshake, a Read or Write can be retried after a timeout. Extensions are not
// supported.
//
// The gobwas/ws library parses and validates handshakes and frames. Start with conn.go.
// handshake.go decides which origins may connect.
package wsconn

import (
	"bytes"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gobwas/ws"
)

const (
	pongTimeout = 10 * time.Second
	// closeTimeout is short because callers expect Close not to block. It expires only when the
	// socket's buffer is full, and then the client would not see the close frame soon anyway.
	closeTimeout = 100 * time.Millisecond
)

// Conn is the server's side of a WebSocket connection. One goroutine at a time may call Read; any
// goroutine may call the other methods.
type Conn struct {
	net.Conn
	options *Options
	reader  reader // belongs to the goroutine that calls Read

	forwarded  atomic.Bool
	client     atomic.Pointer[net.Addr] // the result of Options.ClientOf
	ping       atomic.Pointer[[]byte]   // the payload of the latest unanswered ping
	closeFrame atomic.Pointer[[]byte]   // the status and reason to send; nil for a normal closure

	deadlineMu    sync.Mutex
	writeDeadline time.Time // the caller's, restored after a control frame

	writeMu  sync.Mutex
	writable bool // false before the handshake, and after a close frame or a failed pong
	unsent   int  // payload bytes of the unfinished frame
	scratch  [ws.MaxHeaderSize]byte
	header   bytes.Buffer // the unsent part of that frame's header
	parts    [2][]byte
	frame    net.Buffers
	mark     []byte // the part of a message's boundary marker that has been written
}

// Server returns the byte stream that the client of conn exchanges over WebSocket.
func Server(conn net.Conn, o *Options) *Conn { return &Conn{Conn: conn, options: o} }

// IsWebSocket reports true. A front-end shows it to operators.
func (c *Conn) IsWebSocket() bool { return true }

// IsForwarded reports whether the handshake had a header that HTTP proxies add.
func (c *Conn) IsForwarded() bool { return c.forwarded.Load() }

// RemoteAddr returns the client's address, which a trusted proxy may have named in the handshake.
func (c *Conn) RemoteAddr() net.Addr {
	if client := c.client.Load(); client != nil {
		return *client
	}
	return c.Conn.RemoteAddr()
}

// OnActivity makes Read call f when it receives bytes without data, such as a ping. The caller sets
// f before the first Read.
func (c *Conn) OnActivity(f func()) { c.reader.onActivity = f }

// Write sends p as a binary frame. After a timeout, the next Write continues that frame.
func (c *Conn) Write(p []byte) (n int, err error) {
	if c.options.Messages {
		return c.writeMessages(p)
	}
	c.writeMu.Lock()
	for n < len(p) && err == nil {
		var k int
		k, err = c.writeFrame(ws.OpBinary, p[n:])
		n += k
	}
	c.writeMu.Unlock()
	if err == nil {
		err = c.sendPong()
	}
	return n, err
}

// writeFrame begins a frame, or continues the unfinished one, and returns how much of the payload
// it sent. Header and payload take one system call. The caller holds writeMu.
func (c *Conn) writeFrame(op ws.OpCode, payload []byte) (int, error) {
	if !c.writable {
		return 0, net.ErrClosed
	}
	if c.unsent == 0 {
		c.unsent = len(payload)
		h := ws.Header{Fin: true, OpCode: op, Length: int64(len(payload))}
		if err := ws.WriteHeaderBuffer(&c.header, h, c.scratch[:]); err != nil {
			return 0, err
		}
	}
	c.frame = append(c.parts[:0], c.header.Bytes(), payload[:min(c.unsent, len(payload))])
	written, err := c.frame.WriteTo(c.Conn)
	n := int(written) - len(c.header.Next(int(written)))
	c.unsent -= n
	return n, err
}

// sendPong answers the latest ping. While a frame is being written, it leaves the pong to the end
// of that Write, so that Read does not wait for the frame.
func (c *Conn) sendPong() (err error) {
	for idle := true; idle && err == nil && c.ping.Load() != nil && c.writeMu.TryLock(); {
		if idle = c.unsent == 0; idle && c.ping.Load() != nil {
			err = c.writeControl(ws.OpPong, *c.ping.Swap(nil), pongTimeout)
		}
		c.writeMu.Unlock()
	}
	return err
}

// writeControl sends a control frame with its own timeout, because the deadline of the last Write
// may be long past. The caller holds writeMu.
func (c *Conn) writeControl(op ws.OpCode, payload []byte, timeout time.Duration) error {
	if !c.writable || c.unsent > 0 {
		return nil
	}
	if err := c.Conn.SetWriteDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	_, err := c.writeFrame(op, payload)
	c.writable = err == nil && op != ws.OpClose
	if err != nil {
		// The error is not wrapped, because the caller would try again after a timeout.
		return fmt.Errorf("WebSocket: sending a control frame: %v", err)
	}
	c.deadlineMu.Lock()
	defer c.deadlineMu.Unlock()
	return c.Conn.SetWriteDeadline(c.writeDeadline)
}

// SetWriteDeadline implements net.Conn.
func (c *Conn) SetWriteDeadline(t time.Time) error {
	c.deadlineMu.Lock()
	defer c.deadlineMu.Unlock()
	c.writeDeadline = t
	return c.Conn.SetWriteDeadline(t)
}

// SetDeadline implements net.Conn.
func (c *Conn) SetDeadline(t time.Time) error {
	if err := c.SetReadDeadline(t); err != nil {
		return err
	}
	return c.SetWriteDeadline(t)
}

// CloseWrite sends a close frame, unless a Write is in progress. The client answers with its own,
// which ends Read.
func (c *Conn) CloseWrite() error {
	if !c.writeMu.TryLock() {
		return nil
	}
	defer c.writeMu.Unlock()
	body := ws.NewCloseFrameBody(ws.StatusNormalClosure, "")
	if refusal := c.closeFrame.Load(); refusal != nil {
		body = *refusal
	}
	return c.writeControl(ws.OpClose, body, closeTimeout)
}

// Close sends a close frame if it can, and closes the connection.
func (c *Conn) Close() error {
	c.CloseWrite() // the connection ends either way
	return c.Conn.Close()
}
