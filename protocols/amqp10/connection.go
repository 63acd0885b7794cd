package amqp10

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"

	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// connection is one client connection. Its reader owns all fields, unless a comment says otherwise.
type connection struct {
	amqpconn.Conn

	srv  *Server
	sock net.Conn
	// owner is unique among all connections of all nodes. Exclusive queues belong to it.
	owner string
	// sender has the owner and the container id, by which no-local knows the connection's messages.
	sender message.Sender

	streamed atomic.Int64 // see ledger
	alive    atomic.Int64 // the timing.Instant of the last NoteAlive

	early   []byte // bytes that were read before the connection was handed over
	in      *stream.Reader
	inMax   uint32 // the largest frame that the client may send
	decoder wire.Decoder
	out     *stream.Writer
	pulse   *amqpconn.Pulse

	frameMax   int    // the largest frame that the client is sent; fixed once the connection is open
	channelMax uint16 // the highest session number
	identity   access.Identity
	vhost      string
	opened     bool
	isQpidJMS  bool
	isJMS      bool // the client is Qpid JMS, or its .NET counterpart

	sessions  map[uint16]*session // changed only through show
	last      *session            // the session of the last frame
	hasOwn    bool                // the connection has declared an exclusive queue
	declared  queue.DeclaredTopics
	trusts    bool        // the client has sent a pre-settled message
	uncertain *wire.Error // why the client's outcomes may not be on disk

	replyLinks int // number of links that have a queue for direct replies

	publisher    amqpconn.Publisher[origin]
	input        input
	consuming    consuming
	transactions transactions

	// passesUploads means that the current request does not have to wait for the uploads in progress.
	passesUploads bool
	awaiting      sync.WaitGroup // counts the goroutines of deferred requests

	unfinished int // bytes of partly received messages, over all links

	mu sync.Mutex // guards the fields that change through show
}

func newConnection(s *Server, sock net.Conn, read []byte) *connection {
	c := &connection{
		srv: s, sock: sock, early: read,
		inMax: frameMaxBeforeOpen, frameMax: wire.MinMaxFrameSize, sessions: map[uint16]*session{},
	}
	c.Init(sock, c, amqpconn.Options{
		Store: s.o.Store, Log: s.o.log, Counters: &s.counts.Counters, Orphans: &s.orphans, CloseTimeout: s.limits.CloseTimeout,
		HandshakeTimeout: s.limits.HandshakeTimeout, WriteTimeout: s.limits.WriteTimeout, WriteBytes: s.limits.WriteBytes,
	})
	c.owner = fmt.Sprintf("%s/%d %s #%d (1.0)", s.o.Node, s.o.Epoch, c.Name, s.serial.Add(1))
	c.in = stream.NewReader((*socketReader)(c), max(frameMaxBeforeOpen, s.limits.FrameMax))
	c.initPublisher()
	return c
}

// errClosed means that the client has sent close.
var errClosed = errors.New("the client has closed the connection")

func (c *connection) run() {
	defer c.EndWaits()
	defer c.sock.Close()
	c.out = c.Open(c.drained)
	err := c.handshake()
	if err == nil {
		c.SetSilence(2 * c.srv.limits.Heartbeat)
		err = c.serve()
		c.flushInflow()
		c.srv.o.Clients.Remove(&c.Listed)
	} else {
		c.srv.counts.handshakesFailed.Add(1)
	}
	c.StopWatchingRights()
	c.end(err)
}

// serve reads and handles frames until the connection ends.
func (c *connection) serve() error {
	for {
		f, err := c.nextFrame(wire.FrameAMQP)
		if err == nil {
			err = c.take(f)
		} else if errors.Is(err, amqpconn.ErrEvents) {
			err = c.runEvents()
		}
		if err == nil && c.IsOverQuota() {
			err = c.AwaitQuota(c.runEvents)
		}
		if err != nil {
			return err
		}
	}
}

// frame is a frame with a body. It is valid until the next one is read.
type frame struct {
	channel      uint16
	performative wire.Performative
	payload      []byte
	body         []byte // has the performative and the payload
}

// nextFrame returns the next frame that is not a heartbeat. After ErrEvents it can be called again.
func (c *connection) nextFrame(typ uint8) (f frame, err error) {
	for {
		b, err := c.in.Peek(wire.FrameHeaderSize)
		if err != nil {
			return f, err
		}
		h, err := wire.ParseFrameHeader(b, c.inMax)
		if err != nil {
			return f, err
		}
		if b, err = c.in.Take(int(h.Size)); err != nil {
			return f, err
		}
		if h.Type != typ {
			return f, raise(wire.FramingError, "received frame type %d, expected type %d", h.Type, typ)
		}
		if h.BodyAt < h.Size {
			f.channel, f.body = h.Channel, b[h.BodyAt:]
			f.performative, f.payload, err = c.decoder.Decode(f.body)
			return f, err
		}
	}
}

// take handles one frame. An error ends the connection.
func (c *connection) take(f frame) error {
	switch p := f.performative.(type) {
	case *wire.Close:
		if p.Error != nil {
			c.srv.o.log.Infof("connection %s: closed by the client: %.300q", c.Name, p.Error.Error())
		}
		for _, s := range c.sessions {
			if err := s.resume(); err != nil {
				return err
			}
			s.leaves = p.Error == nil
		}
		return errClosed
	case *wire.Begin:
		if s := c.sessions[f.channel]; s != nil { // the session's end may be deferred
			if err := s.resume(); err != nil {
				return err
			}
		}
		return c.begin(f.channel, p)
	}
	s := c.last
	if s == nil || s.channel != f.channel {
		if s = c.sessions[f.channel]; s == nil {
			return raise(wire.IllegalState, "channel %d has no session", f.channel)
		}
		c.last = s
	}
	return s.request(f)
}

// write sends a frame that belongs to no session.
func (c *connection) write(p wire.Performative) {
	c.out.End(wire.AppendFrame(c.out.Begin(), 0, p))
}
