package rabbitmq

import (
	"maps"
	"net"
	"sync"
	"time"
)

// addresses are where the command's connections come from. A source without statistics tells
// nothing else by which they could be told from those of its clients.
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

// has also knows a connection that has just ended, which the source may still list.
func (a *addresses) has(address string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	at, has := a.closed[address]
	return has && (at.IsZero() || time.Since(at) <= connectionsLag)
}
