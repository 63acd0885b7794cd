package mqtt

import (
	"cmp"
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/internal/turnstile"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/logstore/timing"
	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/quota"
	"github.com/polylog-broker/polylog/viewlayer/session"
)

const (
	writeBytes   = 128 << 10 // when this much output is waiting for a client, its session falls behind
	connectBytes = 512 << 10 // bounds a packet before the client has logged in
)

// connection is one client connection. Its fields belong to the reading goroutine, unless a comment
// says otherwise.
type connection struct {
	server  *Server
	conn    net.Conn
	in      input
	out     *stream.Writer
	decoder wire.Decoder
	arrived timing.Instant // time of the last read, which completed the packets that are being handled
	heard   bool           // a complete packet has arrived since the last read
	due     time.Time      // deadline for the next packet; zero means none

	receiving *budget.Account // counts a large packet until it is stored

	// CONNECT sets these fields.
	session     atomic.Pointer[session.Session]
	client      string
	account     account
	meter       *quota.Meter  // the session uses it too
	method      string        // the method of enhanced authentication
	patience    time.Duration // one and a half times the keep alive
	expiry      uint32        // the session's expiry interval, in seconds
	packetMax   int           // the largest packet that the client accepts
	explainAcks bool          // the client wants reason strings in acknowledgements
	bridge      bool          // the client is a broker of version 3, which lacks subscription options

	challenge *challenge // a re-authentication in progress
	aliases   map[uint32][]byte
	batch     *batch           // publishes that are not stored yet
	effort    turnstile.Effort // the work done in the current turn
	noWill    bool
	usesQoS0  bool // the client has published with QoS 0; see blocked.go
	// subscribed means that the last packet was a SUBSCRIBE, whose retained messages go first.
	subscribed bool

	outgoing outgoing      // belongs to the session
	listed   stream.Client // see listing.go

	mu       sync.Mutex
	reason   error         // why the server ends the connection
	lastRead time.Time     // until when the server keeps reading after that
	cutoff   *time.Timer   // closes a connection that does not end by itself
	ended    chan struct{} // see ending
}

func newConnection(s *Server, conn net.Conn) *connection {
	l := &s.opts.Limits
	c := &connection{
		server: s, conn: conn, due: time.Now().Add(l.ConnectTimeout), packetMax: wire.MaxPacketSize,
		decoder: wire.Decoder{MaxSize: min(l.PacketMax, connectBytes)},
	}
	c.out = stream.NewLazyWriter(output{conn, c}, writeBytes, l.WriteTimeout, c.wake)
	c.openAccounts()
	return c
}

// output is the connection as its writer sees it.
type output struct {
	net.Conn
	c *connection
}

func (o output) Write(p []byte) (int, error) {
	n, err := o.Conn.Write(p)
	o.c.server.bytesWritten.Add(int64(n))
	o.c.listed.BytesWritten.Add(int64(n))
	return n, err
}

// Close is called after a failed write. It leaves the socket open, because a client that has closed
// its end may have sent a DISCONNECT first, which withdraws its will.
func (o output) Close() error {
	o.c.Disconnect(errGone)
	return nil
}

func (c *connection) wake() {
	if s := c.session.Load(); s != nil {
		s.Wake()
	}
}

// serve handles packets, and returns why the connection ends.
//
// An idle client waits in read. The stack frames from Server.Handle down to read are kept small,
// because Go halves a stack only when less than a quarter of it is in use.
func (c *connection) serve() error {
	err := aside(c.connect)
	for size := 0; err == nil; {
		if size, err = c.handleBuffered(); err == nil {
			err = c.read(size)
		}
	}
	return err
}

// aside runs f on another goroutine and waits for it. The stack that f needs is freed at once,
// which matters when very many clients connect and subscribe together.
func aside(f func() error) error {
	done := make(chan error)
	go func() { done <- f() }()
	return <-done
}

// handleBuffered handles the complete packets that were read, and returns the size of the next one.
func (c *connection) handleBuffered() (size int, err error) {
	for err == nil {
		var f wire.Frame
		if f, size, err = c.decoder.Split(c.in.pending()); err != nil || !c.in.take(size) {
			break
		}
		c.heard = true
		c.server.packetsRead.Add(1)
		if err = c.handle(f); err == nil && f.Type == wire.PUBLISH && c.meter.Charge(quota.Produce, float64(size)) {
			err = c.awaitQuota()
		}
	}
	if err == nil {
		c.wake()
	}
	return size, cmp.Or(c.flush(), err) // the publishes before a bad packet are still stored
}

func (c *connection) handle(f wire.Frame) error {
	if c.subscribed && f.Type != wire.DISCONNECT {
		c.subscribed = false
		c.session.Load().AwaitRetained()
	}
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
		return aside(func() error { return c.subscribe(f) })
	case wire.UNSUBSCRIBE:
		return c.unsubscribe(f)
	case wire.PINGREQ:
		c.in.calm()
		c.answer(wire.AppendPingresp(c.out.Begin()))
		return nil
	case wire.AUTH:
		return c.reauthenticate(f)
	case wire.DISCONNECT:
		return c.disconnect(f)
	}
	return wire.Errorf(wire.ProtocolError, "a client cannot send %v", f.Type)
}

func (c *connection) next() (wire.Frame, error) {
	for {
		f, size, err := c.decoder.Split(c.in.pending())
		if err != nil || c.in.take(size) {
			c.server.packetsRead.Add(1)
			return f, err
		}
		if err := c.read(size); err != nil {
			return f, err
		}
	}
}

// isPresent reports whether the client is still connected after its login has waited, or has sent
// packets before leaving. A client may publish and disconnect without waiting for CONNACK.
func (c *connection) isPresent() bool {
	if len(c.in.pending()) > 0 {
		return true
	}
	c.conn.SetReadDeadline(time.Now().Add(stream.PresenceWait)) // the read fails too
	n, err := c.conn.Read(c.in.capacity(0))
	c.in.add(n)
	c.countRead(n)
	return n > 0 || err == nil || errors.Is(err, os.ErrDeadlineExceeded)
}

// read reads once, for a packet of this size.
func (c *connection) read(size int) error {
	if err := c.reserve(size); err != nil {
		return err
	}
	capacity := c.in.capacity(size)
	c.receiving.BeginIO()
	ending := c.prepareRead()
	n, err := c.conn.Read(capacity)
	c.receiving.EndIO(n)
	if n == 0 && err != nil {
		return c.readFailed(err, ending)
	}
	c.in.add(n)
	c.countRead(n)
	return nil
}

// prepareRead waits while the client's output is backed up, and sets the read deadline. It returns
// the reason if the server is ending the connection.
func (c *connection) prepareRead() (ending error) {
	_ = c.out.Await() // after a failure, output.Close has ended the connection
	if c.heard && c.patience > 0 {
		c.heard, c.due = false, time.Now().Add(c.patience)
		c.out.Alive(c.patience)
	}
	return c.setReadDeadline()
}

func (c *connection) readFailed(err, ending error) error {
	switch {
	case !errors.Is(err, os.ErrDeadlineExceeded):
		return errGone
	case ending != nil:
		return ending
	case c.due.IsZero() || time.Now().Before(c.due):
		c.in.calm()
		return nil // the client is idle, or Disconnect has interrupted the read
	case c.session.Load() == nil:
		return errGone
	}
	return errSilent
}

type packet interface {
	Append([]byte, wire.Version) []byte
}

func (c *connection) write(p packet) { c.answer(p.Append(c.out.Begin(), c.decoder.Version)) }

// answer finishes writing one packet other than PUBLISH.
func (c *connection) answer(out []byte) {
	c.out.End(out)
	c.server.answers.Add(1)
}
