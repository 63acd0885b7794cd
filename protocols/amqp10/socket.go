package amqp10

import (
	"time"

	"github.com/polylog-broker/polylog/logstore/timing"
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
)

// runEvents runs the posted work, and converts its error to the one that is sent to the client.
func (c *connection) runEvents() error {
	if err := c.RunEvents(); err != nil {
		return explain(err)
	}
	return nil
}

// socketReader reads from the connection's socket while the reader has nothing else to do.
type socketReader connection

func (r *socketReader) Read(p []byte) (int, error) {
	c := (*connection)(r)
	if len(c.early) > 0 {
		n := copy(p, c.early)
		if c.early = c.early[n:]; len(c.early) == 0 {
			c.early = nil
		}
		c.Listed.BytesRead.Add(int64(n))
		return n, nil
	}
	c.flushInflow()
	if err := c.out.Await(); err != nil { // stop reading from a client that does not read its responses
		return 0, err
	}
	return c.Receive(p)
}

// NoteAlive keeps the broker from timing out a client that is still sending, or whose frames the
// broker is not reading.
func (c *connection) NoteAlive() {
	c.alive.Store(int64(timing.Now()))
	c.out.Alive(2 * c.srv.limits.Heartbeat)
}

// These are the limits of the heartbeat interval, whatever the client's idle timeout.
const pulseMin, pulseMax = 25 * time.Millisecond, 30 * time.Second

// startPulse sends empty frames to a client with this idle timeout, which is 0 if it has none.
func (c *connection) startPulse(idle time.Duration) *amqpconn.Pulse {
	every := pulseMax
	if idle > 0 {
		every = min(max(idle/2, pulseMin), pulseMax)
	}
	return c.StartPulse(every, wire.AppendFrame(nil, 0, nil), c.publisher.Rest)
}
