package history

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// lossy is a connection that loses a packet now and then. TCP sends it again seconds later, even
// if the client has closed the socket meanwhile. A cut link holds back all connections alike, so
// it never lets a new one overtake an old one.
type lossy struct {
	net.Conn
	faulty *atomic.Bool // it loses nothing once the faults are over
	every  int          // writes for one that is lost

	mu   sync.Mutex
	sent chan struct{} // closed when all that was written so far has left
}

// drawsLossy decides on the link of a visit. Operators and probes have a sound one.
func (v *visit) drawsLossy() bool {
	return v.script.has("lossy") && v.flow.name != probeQueue && v.rand.IntN(3) > 0
}

func (w *world) newLossy(socket net.Conn) net.Conn {
	c := &lossy{Conn: socket, faulty: &w.faulty, every: 6 << rand.IntN(3), sent: make(chan struct{})}
	close(c.sent)
	return c
}

func (w *world) dialLossy(ctx context.Context, network, address string) (net.Conn, error) {
	socket, err := (&net.Dialer{Timeout: 3 * time.Second}).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return unanswered{w.newLossy(socket), &w.faulty}, nil
}

// unanswered is a writer's connection that may lose all further answers, while its requests still
// arrive. It lasts until the client gives up, or until a proxy resets it.
type unanswered struct {
	net.Conn
	faulty *atomic.Bool
}

func (c unanswered) Read(p []byte) (int, error) {
	if c.faulty.Load() && rand.IntN(30) == 0 {
		defer time.AfterFunc(rand.N(4*time.Second), func() { c.Close() }).Stop()
		_, err := io.Copy(io.Discard, c.Conn)
		return 0, cmp.Or(err, io.EOF)
	}
	return c.Conn.Read(p)
}

// later does something after a delay, and after all that was put off before.
func (c *lossy) later(delay time.Duration, do func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before, done := c.sent, make(chan struct{})
	c.sent = done
	time.AfterFunc(delay, func() {
		defer close(done)
		<-before
		do()
	})
}

func (c *lossy) Write(p []byte) (int, error) {
	var delay time.Duration
	if c.faulty.Load() && rand.IntN(c.every) == 0 {
		delay = rand.N(4 * time.Second)
	}
	p = bytes.Clone(p)
	c.later(delay, func() { _, _ = c.Conn.Write(p) }) // the next Read fails too
	return len(p), nil
}

// SetWriteDeadline does nothing, because Write never waits.
func (c *lossy) SetWriteDeadline(time.Time) error { return nil }

func (c *lossy) Close() error {
	c.later(0, func() { c.Conn.Close() })
	return c.SetReadDeadline(time.Now())
}
