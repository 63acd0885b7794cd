package stream

import (
	"net"
	"time"
)

// CutoffGrace lets a client read why its connection ends, before its next write fails. The reason
// and the reset take the same path, so the time does not depend on the network's latency.
const CutoffGrace = 50 * time.Millisecond

// Cutoff ends a closing connection whose client keeps publishing. A closing connection is still
// read for a while, so that the client can receive the last output. But a publisher that expects no
// confirms and never reads its socket learns of the end only when a write fails.
//
// The zero value is ready, and belongs to the connection's reader.
type Cutoff struct{ timer *time.Timer }

// Start resets the connection after a short grace. Call it for each publish that is dropped without
// the client's knowledge.
func (c *Cutoff) Start(conn net.Conn) {
	if c.timer == nil {
		c.timer = time.AfterFunc(CutoffGrace, func() { Reset(conn) })
	}
}

// Stop cancels the reset, for a client that has noticed the end.
func (c *Cutoff) Stop() {
	if c.timer != nil {
		c.timer.Stop()
	}
}

// Reset closes a connection so that the peer's next write fails. After a normal close of a TCP
// connection, one more write would succeed. Unsent output is lost.
func Reset(conn net.Conn) {
	socket := conn
	if encrypted, is := conn.(interface{ NetConn() net.Conn }); is {
		socket = encrypted.NetConn()
	}
	if tcp, is := socket.(interface{ SetLinger(seconds int) error }); is {
		tcp.SetLinger(0) // it fails only on a closed socket
	}
	conn.Close()
}
