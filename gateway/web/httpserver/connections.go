package httpserver

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"
)

const (
	// ConnectionsMax is the connection limit, unless Options.Connections is higher. At the limit, a
	// new connection replaces the one that has been idle the longest.
	ConnectionsMax = 64
	// runningMax limits the concurrent requests other than probes, which bounds their memory. An
	// additional request waits for at most turnWait.
	runningMax = 48
	turnWait   = readTimeout - time.Second // the request's deadline must not pass meanwhile
)

// connections bounds the open connections of a server.
type connections struct {
	most    int
	running chan struct{} // holds a token for each request in progress

	mu      sync.Mutex
	idle    []net.Conn // connections that are silent, sending a request or kept alive; longest idle first
	serving int        // connections whose request is in progress or waiting for its turn
}

func newConnections(most int) *connections {
	return &connections{most: max(most, ConnectionsMax), running: make(chan struct{}, runningMax)}
}

type connKey struct{}

// open is the server's ConnContext.
func (cs *connections) open(ctx context.Context, conn net.Conn) context.Context {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.idle = append(cs.idle, conn); len(cs.idle)+cs.serving > cs.most {
		socketOf(cs.idle[0]).Close() // TLS would wait until its last alert is sent
		cs.idle = slices.Delete(cs.idle, 0, 1)
	}
	return context.WithValue(ctx, connKey{}, conn)
}

func socketOf(conn net.Conn) net.Conn {
	if encrypted, is := conn.(*tls.Conn); is {
		return encrypted.NetConn()
	}
	return conn
}

// changed is the server's ConnState.
func (cs *connections) changed(conn net.Conn, state http.ConnState) {
	if state == http.StateClosed {
		cs.mu.Lock()
		defer cs.mu.Unlock()
		cs.takeIdle(conn)
	}
}

// takeIdle removes a connection from the idle ones. It reports false if the connection was
// replaced.
func (cs *connections) takeIdle(conn net.Conn) bool {
	i := slices.Index(cs.idle, conn)
	if i >= 0 {
		cs.idle = slices.Delete(cs.idle, i, i+1)
	}
	return i >= 0
}

// serve keeps a connection from being replaced while its request is served.
func (cs *connections) serve(next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		conn := r.Context().Value(connKey{}).(net.Conn)
		isProbe := r.URL.Path == "/healthz" || r.URL.Path == "/readyz"
		if !cs.begin(conn, isProbe) {
			refuseAsBusy(w)
			return
		}
		defer cs.end(conn)
		if isProbe {
			next.ServeHTTP(w, r)
		} else {
			cs.serveInTurn(next, w, r)
		}
	}
}

func (cs *connections) serveInTurn(next http.Handler, w http.ResponseWriter, r *http.Request) {
	select {
	case cs.running <- struct{}{}:
		defer func() { <-cs.running }()
		next.ServeHTTP(w, r)
	case <-time.After(turnWait):
		refuseAsBusy(w)
	case <-r.Context().Done():
		refuseAsBusy(w)
	}
}

func refuseAsBusy(w http.ResponseWriter) {
	http.Error(w, "too many requests are in progress; try again", http.StatusServiceUnavailable)
}

// begin reserves a quarter of the connections for the probes, because a failed probe would get a
// healthy broker restarted.
func (cs *connections) begin(conn net.Conn, isProbe bool) bool {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	admitted := (isProbe || cs.serving < cs.most*3/4) && cs.takeIdle(conn)
	if admitted {
		cs.serving++
	}
	return admitted
}

func (cs *connections) end(conn net.Conn) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.serving--
	cs.idle = append(cs.idle, conn)
}
