package amqp10

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/internal/loglimit"
	"github.com/polylog-broker/polylog/logstore/logging"
	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
	"github.com/polylog-broker/polylog/protocols/stream"
)

// Server serves AMQP 1.0 connections. It is safe for concurrent use.
type Server struct {
	o       Options
	limits  Limits
	counts  counters
	serial  atomic.Uint64 // counts connections, to make their names unique
	roster  *stream.Roster[*connection]
	orphans amqpconn.Orphans

	shadowedLog loglimit.Limiter // limits the warnings about receivers whose topic has the name of a queue

	soleIdle     time.Duration
	batchAcksFor time.Duration // 0 on a single node
	// refillPatience returns how long a publisher waits for more messages after a commit of the given
	// duration. If it is nil, publishers never wait.
	refillPatience func(commit time.Duration) time.Duration
}

// New returns a server. The error says which options are missing.
func New(o Options) (*Server, error) {
	if o.Store == nil || o.Router == nil || o.Queues == nil || o.Logins == nil {
		return nil, errors.New("amqp10: a store, a router, queues and logins are needed")
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Inflow == nil {
		o.Inflow = new(stream.Inflow)
	}
	o.log = logging.To(o.Logger)
	s := &Server{o: o, limits: o.Limits.withDefaults(), roster: stream.NewRoster[*connection](), soleIdle: soleIdle}
	if o.Store.IsFollowing() {
		s.batchAcksFor, s.refillPatience = amqpconn.BatchAcksFor, amqpconn.RefillPatience
	}
	return s, nil
}

// Handle serves one connection until it ends, and closes it. The caller passes the bytes that it
// has already read from the socket, and must not use them afterwards.
func (s *Server) Handle(sock net.Conn, read []byte) {
	c := newConnection(s, sock, read)
	if !s.roster.Enter(c) {
		sock.Close()
		return
	}
	defer s.roster.Leave(c)
	s.counts.connections.Add(1)
	defer s.counts.connections.Add(-1)
	c.run()
}

// Drain closes all connections and refuses new ones. Each connection sends the outcomes of the
// messages that it has received, closes with amqp:connection:forced, and waits for the response.
// When ctx ends, Drain closes the remaining sockets and returns the context's error.
func (s *Server) Drain(ctx context.Context) error {
	defer s.orphans.Drop()
	return s.roster.Drain(ctx, func(c *connection) { c.Force("the broker is shutting down") }, (*connection).Cut)
}
