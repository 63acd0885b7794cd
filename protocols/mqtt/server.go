package mqtt

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/internal/turnstile"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/logstore/logging"
	"github.com/polylog-broker/polylog/logstore/timing"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/quota"
	"github.com/polylog-broker/polylog/viewlayer/session"
)

// Anonymous says which clients may connect without a user name.
type Anonymous string

// Any other value admits no anonymous client.
const (
	AnonymousLocal Anonymous = "local" // admits clients on this machine
	AnonymousAll   Anonymous = "all"
)

// Options configure a Server.
type Options struct {
	Sessions *session.View
	// Logins authenticates clients, and its table holds their permissions. Sessions must use the same
	// table.
	Logins    access.Logins
	Anonymous Anonymous
	Near      func(net.Addr) bool // reports further addresses that count as this machine; may be nil
	Limits    Limits
	Memory    *budget.Budget   // nil: no limit
	Quotas    *quota.Table     // nil: no client is throttled
	Clients   *stream.Registry // lists the connections for operators, and may refuse one; may be nil
	Version   string           // the broker's version
	// Logger receives the log lines. It may be nil.
	Logger *slog.Logger
	log    logging.Printer // writes to Logger
}

// Limits holds the limits of one client. A zero field means its default.
type Limits struct {
	PacketMax        int           // in bytes; default 16 MiB
	ReceiveMax       int           // unacknowledged publishes per client; default 1024
	KeepAliveMax     time.Duration // applies only to version 5, in which the server can announce it; default: no limit
	SessionExpiryMax time.Duration // default: no limit
	ConnectTimeout   time.Duration // default 10 s
	WriteTimeout     time.Duration // default 1 min
}

// Server serves the connections that it is handed. Its methods may be called from any goroutine.
type Server struct {
	turnstile *turnstile.Turnstile // gives busy publishers turns

	opts    Options
	roster  *stream.Roster[*connection]
	started time.Time
	loads   *loads

	refused, violations, silent, bytesRead, bytesWritten atomic.Int64

	packetsRead atomic.Int64
	answers     atomic.Int64 // packets sent, other than PUBLISH

	confirmTimes timing.Histogram
}

// New returns a server. Its owner calls PublishSystem regularly.
func New(o Options) *Server {
	o.log = logging.To(o.Logger)
	l := &o.Limits
	l.PacketMax, l.ReceiveMax = cmp.Or(l.PacketMax, 16<<20), cmp.Or(l.ReceiveMax, 1024)
	l.ConnectTimeout, l.WriteTimeout = cmp.Or(l.ConnectTimeout, 10*time.Second), cmp.Or(l.WriteTimeout, time.Minute)
	return &Server{
		opts: o, roster: stream.NewRoster[*connection](),
		started: time.Now(), loads: newLoads(), turnstile: turnstile.New(),
	}
}

// Handle serves a connection until it ends, and closes it. An expired read deadline must leave the
// connection usable.
func (s *Server) Handle(conn net.Conn) {
	c := newConnection(s, conn)
	if !s.roster.Enter(c) {
		c.cut()
		return
	}
	defer s.roster.Leave(c)
	c.end(c.serve())
}

// Drain disconnects all clients, and closes the remaining sockets when ctx ends.
func (s *Server) Drain(ctx context.Context) error {
	return s.roster.Drain(ctx, func(c *connection) { c.Disconnect(errShuttingDown) }, (*connection).cut)
}

// Stats holds the statistics of the server and its sessions since startup.
type Stats struct {
	session.Stats
	Refused                 int64 // refused CONNECT packets
	Violations              int64 // connections ended for a malformed packet or a protocol error
	KeepAlivesMissed        int64
	BytesRead, BytesWritten int64
}

// Stats returns the server's current statistics.
func (s *Server) Stats() Stats {
	return Stats{
		Stats: s.opts.Sessions.Stats(), Refused: s.refused.Load(), Violations: s.violations.Load(),
		KeepAlivesMissed: s.silent.Load(), BytesRead: s.bytesRead.Load(), BytesWritten: s.bytesWritten.Load(),
	}
}

// ConfirmTimes returns how long messages have waited for PUBACK or PUBREC.
func (s *Server) ConfirmTimes() timing.Counts { return s.confirmTimes.Counts() }
