package rabbitmq

import (
	"maps"
	"net"
	"sync"
	"time"
)

// addresses holds the local addresses of the importer's connections. If the source has statistics
// disabled, only the address distinguishes them from its clients' connections.
type addresses struct {
	mu     sync.Mutex
	closed map[string]time.Time // zero while the connection is open
}

type trackedConn struct {
	net.Conn
	of *addresses
}

func (a *addresses) track(conn net.Conn) net.Conn {
	a.note(conn, time.Time{})
	return trackedConn{conn, a}
}

func (c trackedConn) Close() error {
	c.of.note(c.Conn, time.Now())
	return c.Conn.Close()
}

func (a *addresses) note(conn net.Conn, closed time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed == nil {
		a.closed = map[string]time.Time{}
	}
	maps.DeleteFunc(a.closed, func(_ string, at time.Time) bool { return !at.IsZero() && time.Since(at) > connectionsLag })
	a.closed[conn.LocalAddr().String()] = closed
}

// has reports whether an address is the importer's. That includes a connection that has just
// closed, which the source may still list.
func (a *addresses) has(address string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	at, has := a.closed[address]
	return has && (at.IsZero() || time.Since(at) <= connectionsLag)
}
