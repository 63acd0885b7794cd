package stomp

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
	"github.com/polylog-broker/polylog/protocols/stomp/wire"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// connection is one client connection. Its reader owns all fields, unless a comment says otherwise.
type connection struct {
	amqpconn.Conn

	s       *Server
	sock    net.Conn
	in      input
	parser  wire.Parser
	out     *stream.Writer
	pulse   *amqpconn.Pulse
	session string // identifies the connection uniquely, across all nodes and restarts

	// These fields do not change after CONNECT.
	encoder wire.Encoder
	vhost   string
	silence time.Duration // time without input after which the client counts as dead; 0 means no limit
	holder  *queue.Holder // nil until the client is connected

	publisher amqpconn.Publisher[origin]
	settler   amqpconn.Settler
	sending   *sending // nil until the first SEND
	hasOwn    bool     // the connection has declared an exclusive queue
	declared  queue.DeclaredTopics

	autoDeleted  recentNames // auto-delete queues that the connection has used, which a SEND must not recreate
	lastRejected time.Time   // when a rejected frame was last logged

	due      []string // receipts that wait for the disk, see receipts.go
	unsynced bool     // a SEND, ACK or NACK has come since the last receipt
	// failure says why a message was not stored. Any goroutine may set it, and no receipt follows.
	failure atomic.Pointer[refusal]
	// untold is the first refusal of a message that requested no receipt. It is reported instead of
	// the next receipt.
	untold   atomic.Pointer[refusal]
	requeues amqpconn.Requeues

	serial       uint64                   // number of the last subscription
	settling     map[uint64]*subscription // the subscriptions whose messages the client settles, including ended ones
	taken        []amqpconn.Entry         // scratch space for settle
	transactions map[string]*transaction
	uncommitted  int // total size of the open transactions
	reserved     int // memory reserved for the body that is being received

	listing       sync.Mutex // guards the changes of subscriptions, which operators read
	subscriptions map[subscriptionKey]*subscription

	writing sync.Mutex // held while frames are appended
	silent  bool       // only the final frame may still be written; writing guards this field
}

// messageTransport is a socket that carries messages, and not a stream of bytes.
type messageTransport interface {
	// MarkMessage is wire.Encoder.Mark.
	MarkMessage(capacity []byte)
	// OnActivity sets the function that Read calls for traffic without data, such as a ping.
	OnActivity(func())
}

func newConnection(s *Server, sock net.Conn) *connection {
	c, l := &connection{s: s, sock: sock, session: drawName("session-")}, &s.o.Limits
	c.Init(sock, c, amqpconn.Options{
		Store: s.o.Store, Log: s.log, Counters: &s.counts.Counters, Orphans: &s.orphans, CloseTimeout: l.CloseTimeout,
		HandshakeTimeout: l.HandshakeTimeout, WriteTimeout: l.WriteTimeout, WriteBytes: l.WriteBytes, MostlyIdle: true,
	})
	if messages, is := sock.(messageTransport); is {
		c.encoder.Mark = messages.MarkMessage
		messages.OnActivity(c.NoteActivity)
	}
	c.in.socket = (*socketReader)(c)
	c.parser.BodyMax, c.parser.Reserve = wire.OtherBodyMax, c.reserveBody
	publishing := amqpconn.PublisherOptions{Router: s.o.Router, Queues: s.o.Queues, Now: s.o.Now, Bytes: l.PublishBytes, KeepsUntold: true}
	settling := amqpconn.SettlerOptions{Counters: &s.counts.SettleCounters, Explain: func(err error) error { return explain(err) }}
	if s.o.Store.IsFollowing() {
		publishing.Patience, settling.BatchFor = amqpconn.RefillPatience, amqpconn.BatchAcksFor
	}
	c.publisher.Init(&c.Conn, func() amqpconn.Client[origin] { return (*confirmer)(c) }, publishing)
	c.settler.Init(&c.Conn, settling)
	return c
}

func drawName(prefix string) string {
	var b [16]byte
	rand.Read(b[:]) // crypto/rand does not fail
	return prefix + base64.RawURLEncoding.EncodeToString(b[:])
}

// owner names the connection as the owner of exclusive queues.
func (c *connection) owner() string {
	return fmt.Sprintf("%s/%d %s %s", c.s.o.Node, c.s.o.Epoch, c.Name, c.session)
}

// socketReader finishes the work of the frames so far before it reads more from the socket.
type socketReader connection

func (r *socketReader) Read(p []byte) (int, error) {
	c := (*connection)(r)
	c.flushCounts()
	if err := c.writeDueReceipts(); err != nil {
		return 0, err
	}
	return c.Receive(p)
}

func (c *connection) run() {
	defer c.EndWaits()
	c.out = c.Open(c.Drained)
	c.sock.SetReadDeadline(time.Now().Add(c.s.o.Limits.HandshakeTimeout)) // the read fails too
	c.end(c.serve())
}

// serve handles frames, and returns why the connection ends.
func (c *connection) serve() error {
	for {
		f, err := c.next()
		switch {
		case err == nil:
			if err = c.take(f); err != nil {
				if err = c.rejectFrame(f, err); err != nil {
					return err
				}
			}
			c.forgetFrame()
		case errors.Is(err, amqpconn.ErrEvents):
			err = c.RunEvents()
		}
		if err == nil && c.IsOverQuota() {
			if err = c.writeDueReceipts(); err == nil {
				err = c.AwaitQuota(c.RunEvents)
			}
		}
		if err != nil {
			return err
		}
	}
}

// next reads a frame. After amqpconn.ErrEvents another call continues the same frame.
func (c *connection) next() (*wire.Frame, error) {
	for {
		b, err := c.in.peek()
		if err != nil {
			return nil, err
		}
		n, f, err := c.parser.Feed(b)
		c.in.discard(n)
		if err != nil {
			return nil, c.refuseFrame(c.parser.Unfinished(), err)
		}
		if f != nil {
			return f, nil
		}
	}
}

// refuseFrame returns the error with which an invalid frame ends the connection.
func (c *connection) refuseFrame(f *wire.Frame, err error) error {
	if errtype.Is[disconnect](err) || c.IsGone() || c.out.Err() != nil {
		return err
	}
	r := *explain(err)
	if receipt, wanted := f.Get("receipt"); wanted && !r.isEarlier && len(receipt) <= idMax {
		r.receipt = new(string(receipt))
	}
	return &r
}

// rejectionLogInterval limits the log lines about one connection's rejected frames.
const rejectionLogInterval = time.Minute

// rejectFrame answers a mistake in a frame with an ERROR, and returns nil if the connection stays
// open. Spring's relay sends the broadcasts of all its users on one connection.
func (c *connection) rejectFrame(f *wire.Frame, cause error) error {
	cause = c.refuseFrame(f, cause)
	r, ok := errors.AsType[*refusal](cause)
	if !ok || !r.leavesOpen() {
		return cause
	}
	if tx := c.transactions[f.Text("transaction")]; tx != nil {
		tx.isIncomplete = true
	}
	// Earlier receipts go first. A consumer does not wait for them, because its next ACK may be
	// what frees a full disk.
	if f.Command != wire.Ack && f.Command != wire.Nack {
		if err := c.settled(); err != nil {
			return c.refuseFrame(f, err)
		}
		if err := c.writeDueReceipts(); err != nil {
			return err
		}
	}
	if time.Since(c.lastRejected) >= rejectionLogInterval {
		c.lastRejected = time.Now()
		c.s.log.Infof("connection %s: rejected a %s frame: %q", c.Name, f.Command, r.Error())
	}
	c.s.counts.errors.Add(1)
	c.write(func(b []byte) []byte { return c.appendError(b, r) })
	return c.out.Await()
}

// idMax bounds the ids of receipts, subscriptions and transactions, which the broker keeps.
const idMax = 1 << 10

// idOf returns a header that is an id.
func idOf(f *wire.Frame, name string) (id string, found bool, err error) {
	value, found := f.Get(name)
	if len(value) > idMax {
		return "", false, refuse(invalidHeader, "'%s' has %d bytes, and at most %d are allowed", name, len(value), idMax)
	}
	return string(value), found, nil
}

func (c *connection) take(f *wire.Frame) error {
	switch isConnect := f.Command == wire.Connect || f.Command == wire.Stomp; {
	case isConnect && c.holder == nil:
		return aside(func() error { return c.connect(f) })
	case isConnect:
		return refuse(illegalCommand, "the client is connected already")
	case c.holder == nil:
		return refuse(illegalCommand, "You must log in using CONNECT first")
	}
	var r receipt
	var err error
	if r.id, r.wanted, err = idOf(f, "receipt"); err != nil {
		return err
	}
	switch f.Command {
	case wire.Send:
		return c.send(f, r)
	case wire.Subscribe:
		return aside(func() error { return c.subscribe(f, r) })
	case wire.Disconnect:
		if err := c.sync(); err != nil {
			return err
		}
		if untold := c.untold.Load(); untold != nil && r.wanted {
			return untold
		}
		return disconnect(r)
	case wire.Ack, wire.Nack:
		return c.settle(f, r)
	case wire.Unsubscribe:
		err = c.unsubscribe(f)
	case wire.Begin:
		err = c.begin(f)
	case wire.Commit:
		err = c.commit(f)
	case wire.Abort:
		err = c.abort(f)
	default:
		err = refuse(badCommand, "%s is not a STOMP command", f.Command)
	}
	if err == nil {
		c.owe(r)
	}
	return err
}

// aside does the reader's work on another goroutine, and waits for it. The reader's stack would
// grow for the deep calls, and keep that size while its client is idle.
func aside(work func() error) error {
	done := make(chan error)
	go func() { done <- work() }()
	return <-done
}

// write appends frames, unless the connection is silent.
func (c *connection) write(appendTo func([]byte) []byte) {
	c.writing.Lock()
	defer c.writing.Unlock()
	if !c.silent {
		c.out.End(appendTo(c.out.Begin()))
	}
}

// received returns the memory that the unfinished body and the open transactions need.
func (c *connection) received() int { return budget.ForIncoming(c.reserved + c.uncommitted) }

func (c *connection) reserveBody(bytes int) error {
	c.reserved = bytes
	return c.AwaitMemory(c.received())
}

func (c *connection) forgetFrame() {
	c.parser.Forget()
	if c.reserved > 0 {
		c.reserved = 0
		c.SetReceived(c.received())
	}
}

// Evicted implements amqpconn.Dialect.
func (c *connection) Evicted() error { return explain(budget.ErrEvicted) }

// Forced implements amqpconn.Dialect.
func (c *connection) Forced(reason string) error { return refuseAs(connectionForced, reason) }

// Expired implements amqpconn.Dialect.
func (c *connection) Expired() error { return refuseAs(accessRefused, "credential expired") }

// NoteAlive implements amqpconn.Dialect.
func (c *connection) NoteAlive() { c.out.Alive(c.silence) }

// TellBlocked does nothing, because STOMP has no frame for it.
func (c *connection) TellBlocked(string) {}

// TellUnblocked does nothing, like TellBlocked.
func (c *connection) TellUnblocked() {}
