package stomp

import (
	"context"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logging"
	"github.com/polylog-broker/polylog/logstore/timing"
	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/quota"
)

// Options configure the front-end.
type Options struct {
	Store   *logstore.Store
	Router  *exchange.Router
	Queues  *queue.View
	Logins  access.Logins
	Quotas  *quota.Table     // nil: no client is throttled
	Clients *stream.Registry // may be nil
	// Anonymous reports whether a client may connect without a login.
	Anonymous func(net.Conn) bool
	Limits    Limits

	Node    string
	Epoch   uint64 // the node's epoch in its cluster
	Version string // the broker's version
	Now     func() time.Time
	Logger  *slog.Logger
}

// Limits holds the same limits as for AMQP. None may be zero.
type Limits struct {
	MessageMax   int // maximum body size
	PublishBytes int // limit on the bytes that are sent but not committed
	WriteBytes   int // unwritten bytes above which nothing more is delivered
	UnackedMax   int // applies to a subscription without prefetch-count

	HandshakeTimeout, WriteTimeout, CloseTimeout time.Duration
}

// Server serves STOMP connections. Its methods may be called from any goroutine.
type Server struct {
	o       Options
	log     logging.Printer
	counts  counters
	roster  *stream.Roster[*connection]
	orphans amqpconn.Orphans
}

func New(o Options) *Server {
	return &Server{o: o, log: logging.To(o.Logger), roster: stream.NewRoster[*connection]()}
}

// Handle serves one connection until it ends, and closes it.
func (s *Server) Handle(sock net.Conn) {
	defer sock.Close()
	c := newConnection(s, sock)
	if !s.roster.Enter(c) {
		return
	}
	defer s.roster.Leave(c)
	c.run()
}

// Drain ends all connections with an ERROR, after the receipts that are due, and refuses new ones.
// When ctx ends, it closes the remaining sockets, and returns the context's error.
func (s *Server) Drain(ctx context.Context) error {
	defer s.orphans.Drop()
	return s.roster.Drain(ctx, func(c *connection) { c.Force("the broker is shutting down") }, (*connection).Cut)
}

// Stats holds the front-end's statistics: current values, and counters since it was created.
type Stats struct {
	Connections, Subscriptions int64
	FeedSubscriptions          int64 // subscriptions that share a stream

	LoginsRefused, Errors, HeartbeatsMissed, SlowClients int64
	BytesRead, BytesWritten                              int64

	Published, Confirmed, Unroutable            int64
	Delivered, Acknowledged, Rejected, Requeued int64
}

type counters struct {
	amqpconn.Counters
	amqpconn.SettleCounters

	connections, subscriptions, feedSubscriptions atomic.Int64
	loginsRefused, errors, heartbeatsMissed       atomic.Int64
	published, confirmed, unroutable, delivered   atomic.Int64

	confirmTimes timing.Histogram
}

// Stats returns the server's current statistics.
func (s *Server) Stats() Stats {
	c := &s.counts
	return Stats{
		Connections: c.connections.Load(), Subscriptions: c.subscriptions.Load(), FeedSubscriptions: c.feedSubscriptions.Load(),
		LoginsRefused: c.loginsRefused.Load(), Errors: c.errors.Load(), HeartbeatsMissed: c.heartbeatsMissed.Load(), SlowClients: c.SlowClients.Load(),
		BytesRead: c.BytesRead.Load(), BytesWritten: c.BytesWritten.Load(),
		Published: c.published.Load(), Confirmed: c.confirmed.Load(), Unroutable: c.unroutable.Load(),
		Delivered: c.delivered.Load(), Acknowledged: c.Acknowledged.Load(), Rejected: c.Rejected.Load(), Requeued: c.Requeued.Load(),
	}
}

// ConfirmTimes returns how long messages have waited for their receipts.
func (s *Server) ConfirmTimes() timing.Counts { return s.counts.confirmTimes.Counts() }
