package mqtt

import (
	"time"

	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
)

var errEvicted = wire.Errorf(wire.QuotaExceeded, "%v", budget.ErrEvicted)

// openAccounts creates the connection's accounts in the broker's memory budget.
func (c *connection) openAccounts() {
	b, evict := c.server.opts.Memory, func() { c.Disconnect(errEvicted) }
	c.receiving, c.in.account = b.Account(budget.Incoming, evict), b.Account(budget.Spare, nil)
	c.out.Charge(b.Account(budget.Outgoing, evict))
}

// releaseInput drops the read buffer of a connection that ends.
func (c *connection) releaseInput() {
	c.in.account.Set(0)
	c.receiving.Set(0)
	c.in = input{}
}

// reserve waits until the budget has granted memory for the packet that is being read. It reserves
// nothing until budget.Small bytes have arrived, so a header that announces a large size is free.
func (c *connection) reserve(size int) error {
	if c.in.from > 0 { // the reserved packet has been stored
		c.receiving.Set(0)
	}
	need := budget.ForIncoming(size)
	if len(c.in.pending()) < budget.Small || c.receiving.TrySet(need) {
		return nil
	}
	began := time.Now()
	if !c.receiving.Await(need, c.ending()) {
		return c.setReadDeadline() // returns the reason
	}
	if !c.due.IsZero() {
		c.due = c.due.Add(time.Since(began)) // the wait does not count as the client's silence
	}
	return nil
}

// ending returns a channel that is closed when the server ends the connection.
func (c *connection) ending() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ended = make(chan struct{})
	if c.reason != nil {
		close(c.ended)
	}
	return c.ended
}
