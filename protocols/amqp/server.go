package amqp

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/logstore/logging"
	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
	"github.com/polylog-broker/polylog/protocols/stream"
)

// Server serves AMQP connections. It is safe for concurrent use.
type Server struct {
	o       Options
	limits  Limits
	counts  counters
	serial  atomic.Uint64 // counts connections, to make their names unique
	roster  *stream.Roster[*connection]
	orphans amqpconn.Orphans

	isStopping atomic.Bool // Drain has begun

	batchAcksFor time.Duration // 0 on a single node
	// refillPatience returns how long a publisher waits for more messages after a commit of the given
	// duration. If it is nil, publishers never wait.
	refillPatience func(commit time.Duration) time.Duration
}

// New returns a server. The error says which option cannot be used.
func New(o Options) (*Server, error) {
	limits, err := o.Limits.withDefaults()
	if err != nil {
		return nil, fmt.Errorf("amqp: %w", err)
	}
	if o.Store == nil || o.Router == nil || o.Queues == nil || o.Logins == nil {
		return nil, fmt.Errorf("amqp: a store, a router, queues and logins are needed")
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Inflow == nil {
		o.Inflow = new(stream.Inflow)
	}
	o.log = logging.To(o.Logger)
	s := &Server{o: o, limits: limits, roster: stream.NewRoster[*connection]()}
	if o.Store.IsFollowing() {
		s.batchAcksFor, s.refillPatience = amqpconn.BatchAcksFor, amqpconn.RefillPatience
	}
	return s, nil
}

// Handle serves one connection until it ends, and closes it.
func (s *Server) Handle(sock net.Conn) {
	if read := s.serve(sock); read != nil {
		s.o.HandOver(sock, read)
	}
}

// serve implements Handle. If the client asks for AMQP 1.0, it leaves the socket open and returns
// the bytes that it has read.
func (s *Server) serve(sock net.Conn) (read []byte) {
	c := newConnection(s, sock)
	if !s.roster.Enter(c) {
		sock.Close()
		return nil
	}
	defer s.roster.Leave(c)
	s.counts.accepted.Add(1)
	s.counts.connections.Add(1)
	defer s.counts.connections.Add(-1)
	c.run()
	return c.handedOver
}

// Drain closes all connections, and refuses new ones. Each connection confirms the messages that it
// has received, sends connection.close with 320 CONNECTION_FORCED, and waits for the response. When
// ctx ends, the remaining sockets are closed immediately. Drain returns when all connections are
// gone, with the context's error if any had to be closed by force.
func (s *Server) Drain(ctx context.Context) error {
	defer s.orphans.Drop()
	s.isStopping.Store(true)
	return s.roster.Drain(ctx, func(c *connection) { c.Force("the broker is shutting down") }, (*connection).Cut)
}
