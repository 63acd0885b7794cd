package amqp10

import (
	"sync"

	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
)

const (
	// usualCount is how many sessions a connection, and how many links a session, may have although
	// the broker's state is at its limit. So clients can still drain and delete queues.
	usualCount = 4
	// A session and a link take about so much memory.
	sessionBytes, linkBytes = 2 << 10, 2 << 10
)

// openAccounts makes the connection count what it holds in the broker's memory budget.
func (c *connection) openAccounts() {
	b := c.srv.o.Store.Memory()
	c.receiving = b.Account(budget.Incoming, func() {
		c.Post(func() error { return raise(wire.ResourceLimitExceeded, "%v", budget.ErrEvicted) })
	})
	c.out.Charge(b.Account(budget.Outgoing, func() {
		c.srv.o.log.Warnf("connection %s: closed: %v", c.name, budget.ErrEvicted)
		c.Cut()
	}))
}

// closeAccounts follows the end of the publisher's goroutine and of the pulse.
func (c *connection) closeAccounts() {
	c.receiving.Set(0)
	c.publisher.Release()
}

// received returns the memory that the messages need which the reader holds.
func (c *connection) received() int { return budget.ForIncoming(c.unfinished + c.transactions.bytes) }

func (c *connection) countReceived() { c.receiving.Set(c.received()) }

// awaitMemory stops reading until the budget has granted what the connection has received.
func (c *connection) awaitMemory() error {
	return c.AwaitMemory(c.receiving, c.received(), c.block, c.noteAlive, c.unblock)
}

// blockage counts the reasons for which a connection is shown as blocked. The reader can wait for
// memory while the publisher waits for the disk.
type blockage struct {
	mu      sync.Mutex
	reasons int
}

func (c *connection) block() {
	c.srv.counts.publishersBlocked.Add(1)
	c.countBlockage(1)
}

func (c *connection) unblock() { c.countBlockage(-1) }

func (c *connection) countBlockage(delta int) {
	c.blocked.mu.Lock()
	defer c.blocked.mu.Unlock()
	c.blocked.reasons += delta
	c.listed.Blocked.Store(c.blocked.reasons > 0)
}

// admitSession counts a new session as a channel, unless a limit refuses it.
func (c *connection) admitSession() error {
	if len(c.sessions) >= usualCount {
		if err := c.srv.o.Store.Memory().AdmitState(sessionBytes); err != nil {
			return err
		}
	}
	return c.srv.o.Clients.OpenChannel(&c.listed)
}

func (s *session) admitLink(a *wire.Attach) error {
	if len(s.links) < usualCount && len(a.Name) < linkBytes {
		return nil
	}
	return s.c.srv.o.Store.Memory().AdmitState(linkBytes + len(a.Name))
}
