// Package amqpconn contains the connection logic shared by AMQP 0-9-1, AMQP 1.0 and STOMP. It is
// independent of their wire formats.
//
// A connection's state is owned by its reader goroutine, to which other goroutines post work
// (events.go). Waits for disk space, memory or a quorum are cancelled when the connection is
// abandoned (waiting.go). The connection sends heartbeats (pulse.go), tracks its user's permissions
// (rights.go) and quota (quota.go), and accounts for traffic (socket.go) and memory (memory.go).
//
// A Publisher batches a connection's messages (publisher.go) and commits them (commit.go). The
// front-end turns the results into confirms or dispositions.
//
// A Ledger tracks numbered deliveries (ledger.go) and consumer credit (credit.go, consumer.go). A
// Settler passes acknowledgements to the queues (settler.go) and commits client transactions
// (transaction.go). AMQP 1.0 has its own ledger, because it settles ranges and supports
// annotations. In all three protocols, acks wait for earlier publishes at a Barrier (barrier.go).
package amqpconn

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/logstore/logging"
	"github.com/polylog-broker/polylog/logstore/timing"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/audit"
	"github.com/polylog-broker/polylog/viewlayer/quota"
)

// Dialect provides the protocol-specific behaviour. Unless noted otherwise, its methods are called
// on the reader goroutine.
type Dialect interface {
	Forced(reason string) error
	// Expired returns the error that closes a connection whose token has expired.
	Expired() error
	// RecheckConsumers closes consumers and links whose permissions were revoked.
	RecheckConsumers() error
	// Evicted returns the error for a connection that is closed to reclaim its memory.
	Evicted() error
	// NoteAlive prevents a timeout while the client is sending, or while the broker is not reading
	// from it. Any goroutine may call it.
	NoteAlive()
	// TellBlocked and TellUnblocked are called alternately, from any goroutine, with a lock held.
	TellBlocked(reason string)
	TellUnblocked()
}

// Options are the same for all connections of a server.
type Options struct {
	Store    *logstore.Store
	Log      logging.Printer
	Counters *Counters
	Orphans  *Orphans

	HandshakeTimeout time.Duration
	CloseTimeout     time.Duration // how long to wait for the client's response to a close
	WriteTimeout     time.Duration // how long to wait for a client that is not reading
	WriteBytes       int           // maximum output buffered in the writer
	// MostlyIdle runs the writer goroutine only while output is pending.
	MostlyIdle bool
}

// Counters are totals across all connections of a server.
type Counters struct {
	BytesRead, BytesWritten, SlowClients atomic.Int64
	PublishCommits, PublishersBlocked    atomic.Int64
}

// Conn is embedded in each protocol's connection type. Unless noted otherwise, its methods are safe
// for concurrent use.
type Conn struct {
	// Waits is the context for calls to the views. It is cancelled if the connection is terminated
	// while the cluster has no quorum. The reader calls EndWaits after the connection closes.
	Waits    context.Context
	EndWaits context.CancelFunc

	// Name identifies the connection in logs by its two addresses. The handshake appends the
	// client-provided name.
	Name string
	// Listed is the connection's entry in the list shown to operators.
	Listed stream.Client
	// Arrived is when the last bytes of the current frame were read from the socket.
	Arrived timing.Instant
	// FreedIDs orders the client's publishes behind the settlements that free deduplication ids.
	FreedIDs FreedIDs

	// Meter is set by the reader once the vhost is open.
	Meter     *quota.Meter
	overQuota []quota.Kind // exceeded quotas for which the reader must still pause

	o         Options
	sock      net.Conn
	out       *stream.Writer
	dialect   Dialect
	rights    rights
	receiving *budget.Account // memory for partially received messages and open transactions
	received  atomic.Int64    // the size that the reader last requested from receiving
	blocked   blockage
	progress  progress

	starving sync.Mutex
	starved  []*Consumer // consumers blocked by a full write buffer or by the quota

	gone     chan struct{} // closed when the client disconnects or is disconnected
	goneOnce sync.Once
	forced   atomic.Pointer[string] // the reason given to Force

	isIdle bool // Receive has found the client idle; only the reader uses this field

	mu              sync.Mutex // guards the fields below
	events          []func() error
	silence         time.Duration // idle timeout; 0 disables it
	hasNoHeartbeats bool          // the connection is open, and has no idle timeout
}

// Init must be called before any other method.
func (c *Conn) Init(sock net.Conn, d Dialect, o Options) {
	c.o, c.sock, c.dialect, c.gone = o, sock, d, make(chan struct{})
	c.progress.changed.L, c.progress.isStalled = &c.progress.mu, &c.Listed.AcksBlocked
	c.Name, c.Arrived = fmt.Sprintf("%v -> %v", sock.RemoteAddr(), sock.LocalAddr()), timing.Now()
	c.Waits, c.EndWaits = context.WithCancel(audit.AttachFunc(context.Background(), func() audit.Trail { return c.Rights().Audit() }))
}
