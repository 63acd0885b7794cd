package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/cluster/internal/natsd"
)

// JetStream can deadlock when a write fails while it trims the stream, and can loop forever on a
// damaged sequence (damaged.go). Its server then cannot be shut down, keeps its vote and its
// connections, and stalls the other servers. The only remedy is to exit the process.

const (
	// shutdownLimit is how long the embedded server may take to shut down.
	shutdownLimit = 20 * time.Second
	// lockLimitMin is how long the embedded server must hold a lock to count as hung.
	lockLimitMin = 10 * time.Second
)

// ErrServerHangs means that the embedded server cannot be stopped. No new Peer can start in this
// process, even after an otherwise recoverable fault.
var ErrServerHangs = errors.New("cannot stop the embedded NATS server; restart this process")

// serverShutdown ensures that shutdown is attempted only once, and keeps the result.
type serverShutdown struct {
	limit atomic.Int64 // in nanoseconds; 0: shutdownLimit
	once  sync.Once
	err   error
}

// shutDown shuts the embedded server down, if there is one. It returns ErrServerHangs if that takes
// too long.
func (b *natsServer) shutDown() error {
	if b.srv == nil {
		return nil
	}
	b.shutdown.once.Do(func() {
		stop := func() {
			b.srv.Shutdown()
			b.srv.WaitForShutdown() // the server may have begun the shutdown itself
		}
		if b.returnsWithin(cmp.Or(time.Duration(b.shutdown.limit.Load()), shutdownLimit), stop) {
			return
		}
		b.shutdown.err = ErrServerHangs
		if fault, is := errors.AsType[*FaultError](context.Cause(b.life)); is {
			// The fault is not wrapped, because a caller would then start another server.
			b.shutdown.err = fmt.Errorf("%s; %w", fault.Reason, ErrServerHangs)
		}
	})
	return b.shutdown.err
}

// returnsWithin runs a call into the server, and reports whether it has returned in time. Time
// during which the disk is stalled does not count, because a new server would wait too.
func (b *natsServer) returnsWithin(limit time.Duration, call func()) bool {
	done := make(chan struct{})
	go func() {
		call()
		close(done)
	}()
	for limit > 0 {
		select {
		case <-done:
			return true
		case <-time.After(retryPause):
		}
		if b.disk.Waited() == 0 {
			limit -= retryPause
		}
	}
	return false
}

// takeLocks acquires and releases the locks of JetStream, of its stream's store and of its Raft
// groups, one after another.
func (b *natsServer) takeLocks() {
	b.srv.Jsz(nil) // called only to detect a hang
	for _, group := range natsd.RaftGroups(b.srv) {
		group.Size()
	}
}

// Abandoned returns a channel that receives an error when the embedded server hangs and cannot be
// stopped. The process must then exit without closing the Node, whose calls into that server never
// return.
func (p *Peer) Abandoned() <-chan error { return p.b.abandoned }
