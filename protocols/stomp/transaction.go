package stomp

import (
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
	"github.com/polylog-broker/polylog/protocols/stomp/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

const transactionsMax = 256

// transaction is an open transaction. The end of its connection aborts it.
type transaction struct {
	amqpconn.Transaction
	receipts []string // the receipts of its messages, which are on disk only after the commit
	settles  map[*subscription]bool
	queues   map[string]queue.Declaration // the declarations of its /queue destinations
	// isIncomplete says that one of its frames was rejected. Committing the rest would not be atomic.
	isIncomplete bool
}

// transactionOf returns the transaction that a frame names, or nil if it names none.
func (c *connection) transactionOf(f *wire.Frame) (*transaction, error) {
	name, found := f.Get("transaction")
	if !found {
		return nil, nil
	}
	tx := c.transactions[string(name)]
	if tx == nil {
		return nil, refuse(badTransaction, "Invalid transaction identifier: %.100q", name)
	}
	return tx, nil
}

func errNoTransaction(f *wire.Frame) error {
	return refuse(missingTransaction, "%s must include a 'transaction' header", f.Command)
}

func (c *connection) begin(f *wire.Frame) error {
	name, found, err := idOf(f, "transaction")
	switch {
	case err != nil:
		return err
	case !found:
		return errNoTransaction(f)
	case c.transactions[name] != nil:
		return refuse(badTransaction, "the transaction %.100q is open already", name)
	case len(c.transactions) >= transactionsMax:
		return refuse(badTransaction, "a connection can have at most %d open transactions", transactionsMax)
	case c.transactions == nil:
		c.transactions = map[string]*transaction{}
	}
	c.transactions[name] = &transaction{settles: map[*subscription]bool{}}
	return nil
}

func (c *connection) sendIn(tx *transaction, m *message.Published, r receipt) error {
	if err := tx.Publish(m, false, &c.uncommitted); err != nil {
		return err
	}
	if r.wanted {
		tx.receipts = append(tx.receipts, r.id)
		tx.Bytes, c.uncommitted = tx.Bytes+len(r.id), c.uncommitted+len(r.id)
	}
	if c.reserved > 0 {
		return nil // the transaction inherits the body's reservation in forgetFrame
	}
	return c.AwaitMemory(c.received())
}

// noteQueue remembers how to declare the queue of a SEND, which may be gone by the commit.
func (tx *transaction) noteQueue(f *wire.Frame, to destination) {
	if _, isKnown := tx.queues[to.key]; isKnown || to.prefix != queuePrefix {
		return
	}
	if tx.queues == nil {
		tx.queues = map[string]queue.Declaration{}
	}
	tx.queues[to.key] = redeclarationOf(f, to)
}

// declareMissing declares those of a transaction's queues that are gone.
func (c *connection) declareMissing(tx *transaction) error {
	if len(tx.queues) > 0 { // another node may have deleted one
		if err := c.s.o.Router.CatchUp(c.Waits); err != nil {
			return err
		}
	}
	for name, d := range tx.queues {
		if _, err := c.s.o.Queues.Find(c.vhost, name, c.owner()); isGone(err) {
			if err := c.declare(d); err != nil {
				return err
			}
		}
	}
	return nil
}

// finish commits or aborts the transaction that a frame names, and then removes it.
func (c *connection) finish(f *wire.Frame, end func(*transaction) error) error {
	tx, err := c.transactionOf(f)
	if err != nil {
		return err
	}
	if tx == nil {
		return errNoTransaction(f)
	}
	delete(c.transactions, f.Text("transaction"))
	err = end(tx)
	c.uncommitted -= tx.Bytes
	c.SetReceived(c.received())
	for sub := range tx.settles {
		if sub.hasEnded {
			c.forgetIfSettled(sub)
		}
	}
	return err
}

// abort acts on ABORT. The messages that the transaction has settled stay with the client.
func (c *connection) abort(f *wire.Frame) error {
	return c.finish(f, func(tx *transaction) error {
		tx.RollBack()
		return nil
	})
}

func (c *connection) commit(f *wire.Frame) error {
	return c.finish(f, func(tx *transaction) error {
		if tx.isIncomplete {
			tx.RollBack()
			return refuse(badTransaction, "the transaction was aborted, because one of its frames was rejected")
		}
		if err := c.settled(); err != nil {
			return err
		}
		if err := c.declareMissing(tx); err != nil {
			return err
		}
		if c.s.o.Store.IsFollowing() {
			defer c.cutWithoutMajority()()
		}
		routed, err := c.publisher.RouteTx(tx.Published.Len(), tx.Published.All)
		if err == nil {
			err = c.settler.Commit(c.holder, &tx.Transaction, routed)
		}
		if err != nil {
			return err
		}
		c.s.countUnroutable(routed.Dropped)
		c.s.counts.confirmed.Add(int64(tx.Published.Len()))
		c.s.counts.confirmTimes.Add(c.Arrived.Elapsed(), tx.Published.Len())
		c.due = append(c.due, tx.receipts...)
		return c.settler.Conclude(&tx.Transaction)
	})
}

// cutWithoutMajority closes the connection if the node loses the cluster's majority before stop. A
// commit that settles messages would wait silently for the majority, and keep the client from
// failing over. No ERROR is sent, because the commit may still take effect.
func (c *connection) cutWithoutMajority() (stop func()) {
	var isOver atomic.Bool
	var look func()
	look = func() {
		switch {
		case isOver.Load():
		case c.s.o.Store.Available() != nil:
			c.Cut()
		default:
			time.AfterFunc(c.s.o.Limits.CloseTimeout, look)
		}
	}
	first := time.AfterFunc(c.s.o.Limits.CloseTimeout, look)
	return func() {
		isOver.Store(true)
		first.Stop()
	}
}

func (c *connection) isInTransaction(sub *subscription) bool {
	for _, tx := range c.transactions {
		if tx.settles[sub] {
			return true
		}
	}
	return false
}
