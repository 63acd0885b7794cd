package amqpconn

import (
	"net"
	"time"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/viewlayer/vhostquota"
)

// blockedAfter is how long a publisher waits for memory before it counts as blocked.
const blockedAfter = time.Second

// openAccounts creates the connection's accounts in the broker's memory budget.
func (c *Conn) openAccounts() {
	b := c.o.Store.Memory()
	c.receiving = b.Account(budget.Incoming, func() { c.Post(c.dialect.Evicted) })
	c.out.Charge(b.Account(budget.Outgoing, func() {
		c.o.Log.Warnf("connection %s: closed: %v", c.Name, budget.ErrEvicted)
		c.Cut()
	}))
}

// SetReceived tells the budget how much memory the reader holds, without waiting. The reader calls
// it.
func (c *Conn) SetReceived(bytes int) {
	c.received.Store(int64(bytes))
	c.receiving.Set(bytes)
}

// holdsUpOthers reports whether a publisher must fail instead of waiting for its vhost's storage
// quota, because a shutdown waits for it, or other clients wait for its memory. A full disk affects
// all vhosts, but a quota must not. gathered is the memory of the publisher's buffered messages.
func (c *Conn) holdsUpOthers(cause error, batched int) bool {
	b := c.o.Store.Memory()
	holdsMemory := max(batched, int(c.received.Load())) > budget.Small && b.IsTight(budget.Incoming) && b.Stats().Waiting > 0
	return errtype.Is[*vhostquota.Error](cause) && (holdsMemory || c.forced.Load() != nil)
}

// AwaitMemory is like SetReceived, but waits until the budget has granted the memory. The client
// counts as alive meanwhile, because its heartbeats are not read.
func (c *Conn) AwaitMemory(bytes int) error {
	c.received.Store(int64(bytes))
	if c.receiving.TrySet(bytes) {
		return nil
	}
	granted := make(chan bool)
	go func() { granted <- c.receiving.Await(bytes, c.gone) }()
	tick := time.NewTicker(blockedAfter)
	defer tick.Stop()
	for blocked := false; ; blocked = true {
		select {
		case ok := <-granted:
			if blocked {
				c.Unblock()
			}
			if !ok {
				return net.ErrClosed
			}
			return nil
		case <-tick.C:
			c.dialect.NoteAlive()
			if !blocked {
				c.Block("low on memory")
			}
		}
	}
}
