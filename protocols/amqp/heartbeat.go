package amqp

import (
	"time"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
)

// startPulse sends two heartbeats in each interval (4.2.7). It sends them even after other traffic,
// because some clients give up after a single interval of silence.
func (c *connection) startPulse(interval time.Duration) *amqpconn.Pulse {
	return c.StartPulse(interval/2, wire.HeartbeatFrame, c.publisher.Rest)
}

// restWithoutHeartbeats makes a publisher without heartbeats free its buffers when it is idle.
func (c *connection) restWithoutHeartbeats() {
	if c.pulse == nil {
		c.pulse = c.StartPulse(amqpconn.RestEvery, nil, c.publisher.Rest)
	}
}

// NoteAlive keeps the writer from timing out a client that is still sending, or whose frames the
// broker is not reading.
func (c *connection) NoteAlive() { c.out.Alive(2 * c.heartbeat) }
