package amqp

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// connection is one client connection. Its reader, the goroutine that runs Handle, owns all fields
// unless a comment says otherwise.
type connection struct {
	amqpconn.Conn

	s    *Server
	sock net.Conn
	// owner identifies the connection uniquely, across all nodes and restarts. It is the owner of
	// exclusive queues.
	owner string

	in     *stream.Reader // the source of frames
	frames *wire.Reader
	out    *stream.Writer
	pulse  *amqpconn.Pulse

	frameMax   int // negotiated maximum size of a whole frame
	channelMax uint16
	identity   access.Identity
	vhost      string
	can        capabilities
	heartbeat  time.Duration // negotiated interval; 0 means no heartbeats
	opened     bool
	lingerFor  time.Duration // see lingerMax
	handedOver []byte        // the bytes already read from a client that asks for AMQP 1.0

	channels map[uint16]*channel // changed only through show
	last     *channel            // the channel of the last frame
	hasOwn   bool                // the connection has declared an exclusive queue
	declared queue.DeclaredTopics

	// provisional means that a published message may still be routed again.
	provisional bool
	// passesUploads means that the current request does not have to wait for the uploads in progress.
	passesUploads bool
	awaiting      sync.WaitGroup // counts the goroutines of deferred requests

	publisher amqpconn.Publisher[origin]
	settler   amqpconn.Settler
	inflow    pendingInflow

	route       exchange.Route // scratch space for publish
	rewritten   []byte         // scratch for properties with a direct reply-to
	properties  message.Properties
	taken       []amqpconn.Entry // scratch space for acknowledgements
	unfinished  int              // bytes of partly received messages, over all channels
	uncommitted int              // bytes of messages in the transactions of all channels
	reserved    int              // total size of the partly received messages that have reserved memory

	getting *budget.Account // counts a basic.get response until the writer has it

	mu sync.Mutex // guards the fields that change through show
}

// capabilities holds the extensions that the client has announced.
type capabilities struct {
	consumerCancel bool // consumer_cancel_notify
	blocked        bool // connection.blocked
	authFailure    bool // authentication_failure_close
}

func newConnection(s *Server, sock net.Conn) *connection {
	c := &connection{
		s: s, sock: sock, channels: map[uint16]*channel{},
		frameMax: frameMaxBeforeTune, lingerFor: lingerMax,
	}
	c.Init(sock, c, amqpconn.Options{
		Store: s.o.Store, Log: s.o.log, Counters: &s.counts.Counters, Orphans: &s.orphans, CloseTimeout: s.limits.CloseTimeout,
		HandshakeTimeout: s.limits.HandshakeTimeout, WriteTimeout: s.limits.WriteTimeout, WriteBytes: s.limits.WriteBytes,
	})
	c.owner = fmt.Sprintf("%s/%d %s #%d", s.o.Node, s.o.Epoch, c.Name, s.serial.Add(1))
	c.in = stream.NewReader((*socketReader)(c), 0)
	c.frames = wire.NewReader(c.in, c.frameMax)
	c.initPublisher()
	c.settler.Init(&c.Conn, amqpconn.SettlerOptions{
		BatchFor: s.batchAcksFor, Counters: &s.counts.SettleCounters, Explain: func(err error) error { return explain(err) },
	})
	return c
}

// socketReader reads from the connection's socket until an event interrupts it.
type socketReader connection

func (r *socketReader) Read(p []byte) (int, error) {
	c := (*connection)(r)
	c.flushInflow()
	return c.Receive(p)
}

// errClosed means that the closing handshake is complete.
var errClosed = errors.New("the connection was closed cleanly")

func (c *connection) run() {
	defer c.EndWaits()
	c.out = c.Open(c.Drained)
	c.getting = c.s.o.Store.Memory().Account(budget.Outgoing, nil)
	err := c.handshake()
	if c.handedOver != nil {
		c.out.Close() // nothing was written
		return
	}
	defer c.sock.Close()
	var flushErr error
	if err == nil {
		c.SetSilence(2 * c.heartbeat)
		err = c.serve()
		c.flushInflow()
		if errors.Is(err, errClosed) { // flush while the connection is still listed, because the flush can block
			flushErr = c.publisher.Flush()
		}
		c.s.o.Clients.Remove(&c.Listed)
		c.StopWatchingRights()
	} else {
		c.s.counts.handshakesFailed.Add(1)
	}
	why := queue.ConnectionLost
	var reported *exception
	writeErr := c.out.Err()
	if errors.As(err, &reported) && writeErr != nil && errors.Is(reported.cause, writeErr) {
		err = writeErr // a reply found the socket broken, which is not a broker failure
	}
	switch {
	case errors.Is(err, errClosed):
		why = queue.ChannelClosed
	case errors.As(err, &reported):
		why = reported.requeueReason()
		c.sayGoodbye(reported)
	case errors.Is(writeErr, os.ErrDeadlineExceeded): // closeSocket logs this
	case writeErr != nil:
		c.s.o.log.Infof("connection %s: lost: %v", c.Name, writeErr)
	case errors.Is(err, os.ErrDeadlineExceeded) && c.opened:
		c.s.counts.heartbeatsMissed.Add(1)
		c.s.o.log.Infof("connection %s: closed after missed heartbeats: nothing received from the client for %v (two intervals)", c.Name, 2*c.heartbeat)
	case errors.Is(err, io.EOF) && !c.opened: // probably a port scan or a health check
	case errors.Is(err, os.ErrDeadlineExceeded):
		c.s.o.log.Infof("connection %s: closed, the handshake did not complete within %v", c.Name, c.s.limits.HandshakeTimeout)
	case errors.Is(err, amqpconn.ErrEvents): // the broker is shutting down, and the handshake is not complete
	case errors.Is(err, errLogged):
	case errors.Is(err, errRefused):
		c.s.o.log.Warnf("connection %s: %v", c.Name, err)
	default:
		c.s.o.log.Infof("connection %s: lost: %v", c.Name, err)
	}
	c.takeDown(why)
	c.awaiting.Wait() // a late event would end the linger
	c.SetReceived(0)
	c.publisher.Release()
	if errors.Is(err, errClosed) {
		err = c.answerClose(flushErr)
	}
	c.closeSocket(err)
}

// closeSocket flushes the output and closes the socket. A client that may still be sending gets a
// moment to read, because closing a socket with unread input discards the unsent output.
func (c *connection) closeSocket(err error) {
	if !c.CloseWriter() {
		return
	}
	if !errtype.Is[*exception](err) && !errors.Is(err, errClosed) && !errors.Is(err, errRefused) {
		return
	}
	// After close-ok the client closes first, as with RabbitMQ. amqp091-go treats an earlier end of
	// the stream as a failure, and its Close can then hang.
	if half, ok := c.sock.(interface{ CloseWrite() error }); ok && (errors.Is(err, errClosed) || half.CloseWrite() == nil) {
		c.linger()
	}
}

// linger reads until the client closes, for at most lingerFor.
func (c *connection) linger() {
	if c.IsGone() {
		return
	}
	c.sock.SetReadDeadline(time.Now().Add(c.lingerFor)) // the read fails too
	var b [4096]byte
	for {
		if _, err := c.sock.Read(b[:]); err != nil {
			return
		}
	}
}

// lingerMax is how long the broker waits for a client to close its socket after the closing
// handshake. A client that has not answered in that handshake gets less, because it may be
// publishing.
const lingerMax = time.Second

// serve reads and handles frames until the connection ends.
func (c *connection) serve() error {
	for {
		f, err := c.frames.Next()
		if err == nil {
			err = c.take(f)
		} else if errors.Is(err, amqpconn.ErrEvents) {
			err = c.RunEvents()
		}
		if err == nil && c.IsOverQuota() {
			err = c.AwaitQuota(c.RunEvents)
		}
		if err != nil {
			var reported *wire.FrameError
			if errors.As(err, &reported) {
				return explain(err)
			}
			return err
		}
	}
}

// take handles one frame. An error ends the connection.
func (c *connection) take(f wire.Frame) error {
	if f.Channel == 0 {
		return c.takeGeneral(f)
	}
	ch := c.last
	if ch == nil || ch.id != f.Channel {
		ch = c.channels[f.Channel]
		c.last = ch
	}
	if ch == nil {
		return c.takeUnopened(f)
	}
	if ch.putOff != nil {
		if err := ch.resume(); err != nil {
			return err
		}
		return c.take(f) // the request may have closed the channel
	}
	if ch.outcome != nil {
		if err := ch.finishBackground(); err != nil {
			return err
		}
	}
	return c.onChannel(ch, ch.take(f))
}

// onChannel reports a channel's error to the client. Most errors close the channel, and some close
// the connection.
func (c *connection) onChannel(ch *channel, err error) error {
	if err == nil || errors.Is(err, errClosed) || c.out.Err() != nil {
		return err
	}
	e := explain(err)
	if e.code.ClosesConnection() {
		return e
	}
	return ch.fail(e)
}

// takeGeneral handles a frame on channel 0, which belongs to the whole connection.
func (c *connection) takeGeneral(f wire.Frame) error {
	switch f.Type {
	case wire.FrameHeartbeat:
		return nil
	case wire.FrameMethod:
	case wire.FrameHeader, wire.FrameBody:
		return raise(wire.UnexpectedFrame, "content frame (type %d) is not allowed on channel 0", f.Type)
	default:
		return raise(wire.FrameErrorCode, "unknown frame type %d", f.Type)
	}
	id, args, err := wire.SplitMethod(f.Payload)
	if err != nil {
		return explain(err)
	}
	return explainIf(c.general(id, args), id)
}

// explainIf turns an error of the method id into an exception. It returns nil and errClosed
// unchanged.
func explainIf(err error, id wire.MethodID) error {
	if err == nil || errors.Is(err, errClosed) {
		return err
	}
	e := explain(err)
	if e.method == 0 {
		e.method = id
	}
	return e
}

// takeUnopened handles a frame on a channel that is not open.
func (c *connection) takeUnopened(f wire.Frame) error {
	switch f.Type {
	case wire.FrameMethod:
	case wire.FrameHeader, wire.FrameBody:
		return raise(wire.ChannelError, "content on channel %d, which is not open", f.Channel)
	case wire.FrameHeartbeat:
		return raise(wire.FrameErrorCode, "heartbeat received on channel %d; heartbeats must use channel 0", f.Channel)
	default:
		return raise(wire.FrameErrorCode, "unknown frame type %d", f.Type)
	}
	id, args, err := wire.SplitMethod(f.Payload)
	if err != nil {
		return explain(err)
	}
	switch {
	case id == wire.ChannelOpenID:
		return explainIf(c.openChannel(f.Channel, args), id)
	case id == wire.ChannelCloseOkID:
		return nil // this answers our close, which crossed the client's
	case wire.New(id) == nil:
		return explainIf(raise(wire.NotImplemented, "unknown %v", id), id)
	case id.Class() == wire.ClassConnection:
		return explainIf(raise(wire.CommandInvalid, "%v received on channel %d; it must use channel 0", id, f.Channel), id)
	}
	return explainIf(raise(wire.ChannelError, "%v on channel %d, which is not open", id, f.Channel), id)
}

func (c *connection) write(m wire.Method) {
	c.out.End(m.AppendFrame(c.out.Begin(), 0))
}
