package amqpconn

import (
	"errors"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/logstore/timing"
	"github.com/polylog-broker/polylog/protocols/stream"
)

// Open returns the connection's writer, which calls drained when it has room again. The reader
// calls Open before the handshake.
func (c *Conn) Open(drained func()) *stream.Writer {
	counted := countedWrites{c.sock, &c.o.Counters.BytesWritten, &c.Listed.BytesWritten}
	newWriter := stream.NewWriter
	if c.o.MostlyIdle {
		newWriter = stream.NewLazyWriter
	}
	c.out = newWriter(counted, c.o.WriteBytes, c.o.WriteTimeout, drained)
	c.openAccounts()
	return c.out
}

// CloseWriter flushes the output, and reports whether all of it was written to the socket.
func (c *Conn) CloseWriter() bool {
	err := c.out.Close()
	if errors.Is(err, os.ErrDeadlineExceeded) {
		c.o.Counters.SlowClients.Add(1)
		c.o.Log.Warnf("connection %s: closed, the client read nothing for %v", c.Name, c.o.WriteTimeout)
	}
	return err == nil
}

// IsStillConnected reports whether the client stayed connected while its login waited. That wait
// does not count toward the handshake timeout. The reader calls it, with a peek function that waits
// for one byte.
func (c *Conn) IsStillConnected(peek func() error) bool {
	c.sock.SetReadDeadline(time.Now().Add(stream.PresenceWait)) // the read fails too
	err := peek()
	c.sock.SetReadDeadline(time.Now().Add(c.o.HandshakeTimeout)) // the read fails too
	return err == nil || errors.Is(err, os.ErrDeadlineExceeded)
}

func (c *Conn) noteRead(bytes int) {
	c.Arrived = timing.Now()
	c.o.Counters.BytesRead.Add(int64(bytes))
	c.Listed.BytesRead.Add(int64(bytes))
	c.dialect.NoteAlive() // a client with a slow handler sends, but does not read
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
