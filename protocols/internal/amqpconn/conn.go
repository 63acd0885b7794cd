// Package amqpconn is what the connections of AMQP 0-9-1 and AMQP 1.0 do alike. It knows no frames.
//
// A connection has one reader, the goroutine that owns its state. Other goroutines post work to the
// reader (events.go). A wait for the disk, for memory or for a majority of the cluster ends when
// the connection is given up (waiting.go). A pulse sends the heartbeats (pulse.go). The connection
// follows its user's rights (rights.go) and quota (quota.go).
//
// A Publisher gathers the messages of a connection (publisher.go), and commits them (commit.go).
// The protocol turns their receipts into confirms or dispositions.
package amqpconn

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/quota"
)

// Dialect is what a protocol does in its own way. The reader calls the methods.
type Dialect interface {
	// Forced returns the error that closes a connection at the broker's wish.
	Forced(reason string) error
	// Expired returns the error that closes a connection whose token has expired.
	Expired() error
	// RecheckConsumers ends the consumers and links that have lost a right.
	RecheckConsumers() error
}

// Conn is embedded in a protocol's connection. Any goroutine may call the methods that do not say
// otherwise.
type Conn struct {
	// Waits is the context for calls of the views. It ends when the connection is cut off while the
	// cluster has no majority. The reader calls EndWaits when the connection has ended.
	Waits    context.Context
	EndWaits context.CancelFunc

	// Meter is set by the reader once the vhost is open.
	Meter     *quota.Meter
	overQuota []quota.Kind // that the reader has yet to pause for

	sock         net.Conn
	store        *logstore.Store
	dialect      Dialect
	closeTimeout time.Duration // for a client's answer to a close
	rights       rights

	gone     chan struct{} // closed when the client is gone or was cut off
	goneOnce sync.Once

	mu      sync.Mutex // guards what follows
	events  []func() error
	silence time.Duration // after which the client counts as dead; 0: never
}

// Init comes before all other methods.
func (c *Conn) Init(sock net.Conn, store *logstore.Store, d Dialect, closeTimeout time.Duration) {
	c.sock, c.store, c.dialect, c.closeTimeout, c.gone = sock, store, d, closeTimeout, make(chan struct{})
	c.Waits, c.EndWaits = context.WithCancel(context.Background())
}

// CountingWrites returns the socket, and adds the bytes that are written to it to both counters.
func (c *Conn) CountingWrites(ofAll, ofOne *atomic.Int64) net.Conn {
	return countedWrites{c.sock, ofAll, ofOne}
}

type countedWrites struct {
	net.Conn
	ofAll, ofOne *atomic.Int64
}

func (w countedWrites) Write(p []byte) (int, error) {
	n, err := w.Conn.Write(p)
	w.ofAll.Add(int64(n))
	w.ofOne.Add(int64(n))
	return n, err
}
