package gateway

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
	// Drain takes no more connections and lets those it has come to a good end, but no longer than ctx
	// lasts. It returns when all are closed.
	Drain(ctx context.Context) error
}

// slots are the connections that one listener may have, or several together.
type slots struct {
	max  int64
	used atomic.Int64
}

// enter takes a place if there is one.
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
	own   slots  // of this listener
	all   *slots // of the process

	// These are set for a TLS listener.
	handshake        func(context.Context, net.Conn) net.Conn // nil as its result: the handshake failed
	handshakesFailed atomic.Int64

	cancelHandshakes func() // of TLS and of the PROXY protocol; start sets it

	closed atomic.Bool
	wg     sync.WaitGroup // the loop, and each connection

	accepted, refused, failed atomic.Int64
	lastRefusal               refusals  // of the loop
	lastFailure               time.Time // that was told; of the loop
}

// refusals says now and then how many connections were refused: a client that tries again and again
// must not fill the log.
type refusals struct {
	told  time.Time
	since int64
}

const (
	tellAgain = 10 * time.Second // between two lines about the same trouble
	acceptMin = 5 * time.Millisecond
	acceptMax = time.Second
)

// start accepts until stop.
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
			// Mostly too many open files, which passes when clients leave. Trying at once would only burn a
			// processor.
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

// refuse closes a connection that exceeds a limit, without telling the client why. In an older
// protocol the broker would first have to read from the client, and the limit leaves no room for
// that.
func (l *listener) refuse(conn net.Conn, key string, limit int64) {
	l.refused.Add(1)
	conn.Close() // it is gone either way
	l.lastRefusal.since++
	if now := l.now(); now.Sub(l.lastRefusal.told) >= tellAgain {
		l.log.Warn("connections were refused because the connection limit is reached", zap.String("limit", key), zap.Int64("max", limit),
			zap.Int64("refused", l.lastRefusal.since), zap.Stringer("last_from", peerOf(conn)))
		l.lastRefusal = refusals{told: now}
	}
}

// stop accepts no more. Connections there are go on.
func (l *listener) stop() {
	l.closed.Store(true)
	l.ln.Close() // nothing to be done, and nothing is lost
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
