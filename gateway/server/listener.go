package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
)

// frontEnd serves the connections of one protocol.
type frontEnd interface {
	// Handle serves a connection until it ends, and closes it.
	Handle(conn net.Conn)
	// Drain stops accepting connections and closes the existing ones cleanly, until ctx ends. It
	// returns when all connections are closed.
	Drain(ctx context.Context) error
}

// slots is a connection limit for one listener, or for several together.
type slots struct {
	max  int64
	used atomic.Int64
}

// enter takes a slot, and reports whether one was free.
func (r *slots) enter() bool {
	if r.used.Add(1) > r.max {
		r.used.Add(-1)
		return false
	}
	return true
}

func (r *slots) leave() { r.used.Add(-1) }

// listener accepts the connections of one front-end. Its loop blocks only on the operating system.
// Any step that waits for a client runs on that client's own goroutine.
type listener struct {
	name  string // the plan's kind, followed by /NAME for a further Kafka listener
	plan  listenerPlan
	ln    net.Listener
	serve frontEnd
	log   *zap.Logger
	now   func() time.Time
	own   slots  // this listener's limit
	all   *slots // the limit of the whole process

	// These fields are set for a TLS listener.
	handshake        func(context.Context, net.Conn) net.Conn // returns nil if the handshake failed
	handshakesFailed atomic.Int64

	cancelHandshakes func() // cancels TLS and PROXY protocol handshakes; set by start

	closed atomic.Bool
	wg     sync.WaitGroup // counts the accept loop and each connection

	accepted, refused, failed atomic.Int64
	lastRefusal               refusals  // owned by the accept loop
	lastFailure               time.Time // when an accept error was last logged; owned by the accept loop
}

// refusals periodically logs how many connections were refused, so that a client that keeps
// retrying cannot fill the log.
type refusals struct {
	reported time.Time
	since    int64
}

const (
	tellAgain = 10 * time.Second // minimum interval between log lines about the same problem
	acceptMin = 5 * time.Millisecond
	acceptMax = time.Second
)

// start accepts connections until stop is called.
func (l *listener) start() {
	ctx, cancel := context.WithCancel(context.Background())
	l.cancelHandshakes = cancel
	l.wg.Add(1)
	go l.run(ctx)
}

func (l *listener) run(ctx context.Context) {
	defer l.wg.Done()
	pause := acceptMin
	for {
		conn, err := l.ln.Accept()
		if err != nil {
			if l.closed.Load() || errors.Is(err, net.ErrClosed) {
				return
			}
			// The usual cause is too many open files, which ends when clients leave. An immediate retry
			// would only waste CPU.
			l.failed.Add(1)
			if now := l.now(); now.Sub(l.lastFailure) >= tellAgain {
				l.lastFailure = now
				l.log.Warn("connections cannot be accepted", zap.Error(err), zap.Int64("failed", l.failed.Load()))
			}
			time.Sleep(pause)
			pause = min(2*pause, acceptMax)
			continue
		}
		pause = acceptMin
		l.admit(ctx, conn)
	}
}

// admit serves the connection, or closes it if a connection limit is reached. Only the accept loop
// calls it.
func (l *listener) admit(ctx context.Context, conn net.Conn) {
	if !l.own.enter() {
		l.refuse(conn, protocolNamed(cmp.Or(l.plan.protocol, l.name)).limitKey, l.own.max)
		return
	}
	if !l.all.enter() {
		l.own.leave()
		l.refuse(conn, "limits.connections", l.all.max)
		return
	}
	l.accepted.Add(1)
	l.wg.Go(func() {
		defer l.own.leave()
		defer l.all.leave()
		if !awaitProxyHeader(ctx, conn) {
			return
		}
		if l.handshake != nil {
			if conn = l.handshake(ctx, conn); conn == nil {
				return
			}
		}
		l.serve.Handle(conn)
	})
}

// refuse closes a connection that exceeds a limit, without telling the client why. In the older
// protocols the broker would first have to read from the client, which the limit does not allow.
func (l *listener) refuse(conn net.Conn, key string, limit int64) {
	l.refused.Add(1)
	conn.Close() // the connection is closed either way
	l.lastRefusal.since++
	if now := l.now(); now.Sub(l.lastRefusal.reported) >= tellAgain {
		l.log.Warn("connections were refused because the connection limit is reached", zap.String("limit", key), zap.Int64("max", limit),
			zap.Int64("refused", l.lastRefusal.since), zap.Stringer("last_from", peerOf(conn)))
		l.lastRefusal = refusals{reported: now}
	}
}

// stop stops accepting connections. Existing connections stay open.
func (l *listener) stop() {
	l.closed.Store(true)
	l.ln.Close() // an error needs no handling
	if l.cancelHandshakes != nil {
		l.cancelHandshakes()
	}
}

// wait returns when the loop and all connections have ended, or when ctx ends.
func (l *listener) wait(ctx context.Context) error {
	done := make(chan struct{})
	go func() {
		l.wg.Wait()
		close(done)
	}()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%s: %d connections did not close", l.name, l.own.used.Load())
	}
}
