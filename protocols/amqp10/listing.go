package amqp10

import (
	"maps"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/protocols/stream"
)

// register shows the connection to operators. The error is a limit's refusal.
func (c *connection) register() error {
	l := &c.listed
	l.Protocol, l.User, l.Vhost, l.Conn = "AMQP 1-0", c.identity.Name, c.vhost, c.sock
	l.Close, l.Channels = c.closeForOperator, c.describeSessions
	return c.srv.o.Clients.Add(l)
}

func (c *connection) closeForOperator(reason string) {
	c.post(func() error { return raise(wire.ConnectionForced, "%s", reason) })
	// The reader may be waiting for room on the disk, or for a client that does not read.
	time.AfterFunc(2*c.srv.limits.CloseTimeout, func() {
		if c.waits.Err() == nil {
			c.cut()
		}
	})
}

// show makes a change that describeSessions may see. Only the reader changes these fields, so it
// reads them without the lock.
func (c *connection) show(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
}

// describeSessions shows each session as a channel. Any goroutine may call it.
func (c *connection) describeSessions() []stream.Channel {
	c.mu.Lock()
	sessions := slices.Collect(maps.Values(c.sessions))
	c.mu.Unlock()
	all := make([]stream.Channel, len(sessions))
	for i, s := range sessions {
		all[i] = stream.Channel{Number: int(s.channel), Confirm: true, Unconfirmed: int(s.unconfirmed.Load())}
		s.describeConsumers(&all[i])
	}
	return all
}
