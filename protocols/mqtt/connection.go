package mqtt

import (
	"cmp"
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/session"
)

const (
	writeBytes   = 128 << 10 // when so much waits for a client, its session falls behind
	connectBytes = 512 << 10 // bounds a packet before the client has logged in
)

// connection is one client. Its fields belong to the goroutine that reads, unless they say otherwise.
type connection struct {
	server  *Server
	conn    net.Conn
	in      input
	out     *stream.Writer
	decoder wire.Decoder
	heard   bool      // a whole packet has come since the last read
	due     time.Time // of the next packet; zero: never

	// CONNECT sets these.
	session     atomic.Pointer[session.Session]
	client      string
	account     account
	method      string        // of enhanced authentication
	patience    time.Duration // one and a half times the keep alive
	expiry      uint32        // of the session, in seconds
	packetMax   int           // that the client accepts
	explainAcks bool          // the client wants reason strings in acknowledgements

	challenge *challenge // a re-authentication that is under way
	aliases   map[uint32][]byte
	batch     *batch // publishes that are not stored yet
	noWill    bool

	outgoing outgoing // belongs to the session

	mu       sync.Mutex
	reason   error       // why the server ends the connection
	lastRead time.Time   // until when it still reads then
	cutoff   *time.Timer // closes a connection that does not end by itself
}

func newConnection(s *Server, conn net.Conn) *connection {
	l := &s.opts.Limits
	c := &connection{
		server: s, conn: conn, due: time.Now().Add(l.ConnectTimeout), packetMax: wire.MaxPacketSize,
		decoder: wire.Decoder{MaxSize: min(l.PacketMax, connectBytes)},
	}
	c.out = stream.NewLazyWriter(counting{conn, &s.bytesWritten}, writeBytes, l.WriteTimeout, c.wake)
	return c
}

// counting counts the bytes that are written to a connection.
type counting struct {
	net.Conn
	written *atomic.Int64
}

func (c counting) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	c.written.Add(int64(n))
	return n, err
}

func (c *connection) wake() {
	if s := c.session.Load(); s != nil {
		s.Wake()
	}
}

// serve handles packets, and returns why the connection ends.
func (c *connection) serve() error {
	err := c.connect()
	for err == nil {
		var f wire.Frame
		if f, err = c.next(); err == nil {
			c.heard = true
			err = c.handle(f)
		}
	}
	return cmp.Or(c.flush(), err) // the publishes before a bad packet count
}

func (c *connection) handle(f wire.Frame) error {
	switch f.Type {
	case wire.PUBLISH:
		return c.publish(f)
	case wire.PUBACK, wire.PUBREC, wire.PUBREL, wire.PUBCOMP:
		return c.acknowledge(f)
	}
	if err := c.flush(); err != nil {
		return err
	}
	switch f.Type {
	case wire.SUBSCRIBE:
		return c.subscribe(f)
	case wire.UNSUBSCRIBE:
		return c.unsubscribe(f)
	case wire.PINGREQ:
		c.in.calm()
		c.out.End(wire.AppendPingresp(c.out.Begin()))
		return nil
	case wire.AUTH:
		return c.reauthenticate(f)
	case wire.DISCONNECT:
		return c.disconnect(f)
	}
	return wire.Errorf(wire.ProtocolError, "a client cannot send %v", f.Type)
}

// next returns the next packet. Before it reads, it completes the work of the packets before.
func (c *connection) next() (wire.Frame, error) {
	for {
		f, size, err := c.decoder.Split(c.in.pending())
		if err != nil {
			return f, err
		}
		if size <= len(c.in.pending()) {
			c.in.from += size
			return f, nil
		}
		c.wake()
		if err := c.flush(); err != nil {
			return f, err
		}
		if err := c.read(size); err != nil {
			return f, err
		}
	}
}

// read reads once. It waits while the client lets answers pile up.
func (c *connection) read(size int) error {
	if c.out.Await() != nil {
		return errGone
	}
	if c.heard && c.patience > 0 {
		c.heard, c.due = false, time.Now().Add(c.patience)
		c.out.Alive(c.patience)
	}
	ending := c.setReadDeadline()
	n, err := c.in.fill(c.conn, size)
	c.server.bytesRead.Add(int64(n))
	switch {
	case err == nil:
		return nil
	case !errors.Is(err, os.ErrDeadlineExceeded):
		return errGone
	case ending != nil:
		return ending
	case c.due.IsZero() || time.Now().Before(c.due):
		return nil // Disconnect has interrupted the read
	case c.session.Load() == nil:
		return errGone
	}
	return errSilent
}

// packet is any packet of package wire.
type packet interface {
	Append([]byte, wire.Version) []byte
}

func (c *connection) write(p packet) { c.out.End(p.Append(c.out.Begin(), c.decoder.Version)) }
