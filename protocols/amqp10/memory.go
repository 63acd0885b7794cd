package amqp10

import (
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
)

const (
	// usualCount is how many sessions per connection, and links per session, are allowed even when the
	// broker's state is at its memory limit. That lets clients still drain and delete queues.
	usualCount = 4
	// These are the approximate memory sizes of a session and a link.
	sessionBytes, linkBytes = 2 << 10, 2 << 10
)

// received returns the memory of the messages that the reader holds.
func (c *connection) received() int { return budget.ForIncoming(c.unfinished + c.transactions.bytes) }

func (c *connection) countReceived() { c.SetReceived(c.received()) }

func (c *connection) Evicted() error {
	return raise(wire.ResourceLimitExceeded, "%v", budget.ErrEvicted)
}

// AMQP 1.0 has no frame that tells a client that it is blocked.

func (c *connection) TellBlocked(string) {}
func (c *connection) TellUnblocked()     {}

// admitSession counts a new session as a channel, unless a limit refuses it.
func (c *connection) admitSession() error {
	if len(c.sessions) >= usualCount {
		if err := c.srv.o.Store.Memory().AdmitState(sessionBytes); err != nil {
			return err
		}
	}
	return c.srv.o.Clients.OpenChannel(&c.Listed)
}

func (s *session) admitLink(a *wire.Attach) error {
	if len(s.links) < usualCount && len(a.Name) < linkBytes {
		return nil
	}
	return s.c.srv.o.Store.Memory().AdmitState(linkBytes + len(a.Name))
}
