package kafka

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/internal/loglimit"
	"github.com/polylog-broker/polylog/internal/turnstile"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/publish"
)

// Server serves Kafka connections that the caller accepts.
type Server struct {
	turnstile *turnstile.Turnstile // gives busy producers turns

	opts      Options
	table     *apiTable
	stats     stats
	decode    *allowance
	appender  *publish.Appender
	memory    *budget.Budget
	sessions  *fetchSessions
	shares    shareSessions
	durable   durability
	skipped   watermarks[groupShard]
	searching chan struct{} // semaphore for searches by time
	// searchingRemote is a semaphore for the searches that may wait for the bucket.
	searchingRemote chan struct{}

	txnConnections txnConnections

	complaints loglimit.Limiter

	redirecting chan struct{} // closed when Redirect begins
	redirect    sync.Once
	redirected  chan struct{} // signalled when a client was redirected

	draining chan struct{} // closed when Drain begins
	drain    sync.Once
	roster   *stream.Roster[*connection]
}

// mostSearching limits the concurrent searches by time. Each one walks indexes and occupies a CPU.
const mostSearching = 4

func New(opts Options) *Server {
	opts.setDefaults()
	s := &Server{
		opts:      opts,
		turnstile: turnstile.New(),
		table:     newAPITable(apis()),
		decode:    newAllowance(int64(opts.Limits.DecodingBytes)),
		memory:    opts.Store.Memory(),
		sessions:  newFetchSessions(opts.Limits.FetchSessions, opts.Now),
		durable:   durability{store: opts.Store},
		searching: make(chan struct{}, mostSearching),
		draining:  make(chan struct{}),
		roster:    stream.NewRoster[*connection](),

		searchingRemote: make(chan struct{}, mostSearchingRemote),

		redirecting: make(chan struct{}),
		redirected:  make(chan struct{}, 1),
	}
	s.appender = s.newAppender()
	return s
}

// Handle serves one connection until it ends, and closes it.
func (s *Server) Handle(nc net.Conn) {
	c := newConnection(s, nc)
	if !s.roster.Enter(c) {
		nc.Close()
		return
	}
	defer s.roster.Leave(c)
	s.stats.connections.Add(1)
	defer s.stats.connections.Add(-1)
	c.accepted = presence{s.stats.connectionsTotal.Add(1), s.opts.LeaderEpoch()}
	c.openAccounts()
	c.serve()
}

// Drain stops reading requests, answers the pending ones, and closes all connections. Kafka has no
// closing handshake, so clients see the connection end and then follow the metadata. If ctx ends
// first, Drain closes the remaining connections and returns the context's error.
func (s *Server) Drain(ctx context.Context) error {
	s.drain.Do(func() { close(s.draining) })
	return s.roster.Drain(ctx, (*connection).drain, func(c *connection) { c.cut(context.Cause(ctx)) })
}

// complain logs a warning at most once a second, because clients repeat its cause.
func (s *Server) complain(format string, args ...any) {
	if s.complaints.Due(s.opts.Now(), time.Second) {
		s.opts.log.Warnf(format, args...)
	}
}
