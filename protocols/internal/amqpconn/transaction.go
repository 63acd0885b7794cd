package amqpconn

import (
	"fmt"
	"iter"
	"slices"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// Transaction holds what a client has published and settled in its current transaction. It is in
// memory only, so dropping it rolls the messages back. The reader owns it.
type Transaction struct {
	Published  Spool[bool] // each with its mandatory flag
	Bytes      int         // size of Published, as the limits count it
	Deliveries int         // number of deliveries that the transaction settles

	// settled holds the deliveries that were removed from each ledger. They count against the prefetch
	// until the commit.
	settled []takenFrom
	places  map[*Ledger]int // each ledger's index in settled, except for the first ledger
}

// takenFrom holds one ledger's entries, by settlement. basic.recover is not transactional.
type takenFrom struct {
	ledger  *Ledger
	entries [Recovered][]Entry
}

const (
	// TxDeliveriesMax bounds the deliveries that one transaction settles.
	TxDeliveriesMax = 1 << 18
	// txMessageOverhead is added to each message's size, so that empty messages are limited too.
	txMessageOverhead = 64
	// UncommittedMax bounds the bytes in all transactions of a connection.
	UncommittedMax = 128 << 20
)

// TxLimitError means that a transaction has reached a size limit.
type TxLimitError struct {
	format string
	limit  int
}

func (e *TxLimitError) Error() string { return fmt.Sprintf(e.format, e.limit) + "; commit more often" }

// Publish adds a copy of a message, and counts it in the bytes of all transactions of the
// connection. The error is a *TxLimitError.
func (tx *Transaction) Publish(m *message.Published, mandatory bool, uncommitted *int) error {
	size := len(m.Exchange) + len(m.RoutingKey) + len(m.Properties) + len(m.Body) + txMessageOverhead
	switch {
	case tx.Bytes+size > publish.WriteBatchMax:
		return &TxLimitError{"a transaction can publish at most %d bytes", publish.WriteBatchMax}
	case *uncommitted+size > UncommittedMax:
		return &TxLimitError{"the open transactions of a connection can hold at most %d bytes", UncommittedMax}
	}
	tx.Bytes += size
	*uncommitted += size
	tx.Published.Add(m, mandatory)
	return nil
}

// Settle adds entries that were taken from a ledger, and copies them. The error is a *TxLimitError.
func (tx *Transaction) Settle(l *Ledger, how Settlement, es []Entry) error {
	if tx.Deliveries += len(es); tx.Deliveries > TxDeliveriesMax {
		return &TxLimitError{"a transaction can settle at most %d deliveries", TxDeliveriesMax}
	}
	place := tx.places[l]
	switch {
	case len(tx.settled) == 0:
		tx.settled = append(tx.settled, takenFrom{ledger: l})
	case tx.settled[place].ledger != l:
		if tx.places == nil {
			tx.places = map[*Ledger]int{}
		}
		place, tx.places[l] = len(tx.settled), len(tx.settled)
		tx.settled = append(tx.settled, takenFrom{ledger: l})
	}
	tx.settled[place].entries[how] = append(tx.settled[place].entries[how], es...)
	return nil
}

// RollBack makes the deliveries unsettled again.
func (tx *Transaction) RollBack() {
	for _, t := range tx.settled {
		t.ledger.Restore(slices.Concat(t.entries[:]...))
	}
}

// leases returns the leases of the deliveries with one kind of settlement, and the number of those
// deliveries.
func (tx *Transaction) leases(how Settlement) (all []queue.Lease, n int64) {
	for _, t := range tx.settled {
		all, n = appendLeases(all, t.entries[how]), n+int64(len(t.entries[how]))
	}
	return all, n
}

// Routed holds a transaction's messages after routing.
type Routed struct {
	Returns Spool[struct{}] // unroutable and mandatory
	Dropped int64           // unroutable and not mandatory
	Unbound int64           // the dropped messages that were meant for a queue

	Messages publish.WriteBatch
}

// RouteTx routes a transaction's messages by the current bindings. Each of the count messages comes
// with its mandatory flag.
func (p *Publisher[T]) RouteTx(count int, published iter.Seq2[*message.Published, bool]) (*Routed, error) {
	c, router := p.plain.c, p.plain.o.Router
	vhost, nowMillis := c.Rights().Vhost(), p.plain.o.Now().UnixMilli()
	r := &Routed{}
	r.Messages.Log, r.Messages.Gate, r.Messages.Quota = c.o.Store, router.Gate(), router.Quota(vhost)
	if count > 0 && c.o.Store.IsFollowing() {
		if err := router.CatchUp(c.Waits); err != nil {
			return nil, err
		}
	}
	to := exchange.Route{Publisher: c.Rights()}
	for m, mandatory := range published {
		err := router.Route(vhost, m, &to)
		if err == nil && len(to.Queues) == 0 {
			p.plain.keepUnroutable(m, &to, mandatory)
		}
		if err == nil {
			err = r.Messages.AddCaptured(to.Queues, to.Captures, &to.Message, nowMillis)
		}
		switch {
		case err != nil:
		case mandatory && router.IsUnroutable(&to):
			r.Returns.Add(&to.Message, struct{}{})
		case len(to.Queues) == 0:
			r.Dropped++
			if exchange.ExpectsQueue(m) {
				r.Unbound++
			}
		}
		if err != nil {
			return nil, err
		}
	}
	return r, nil
}

// Commit stores the messages, acks and rejects of a transaction as one transaction of the log. A
// full disk blocks it, as it blocks any publisher. Conclude must follow a success.
func (s *Settler) Commit(h *queue.Holder, tx *Transaction, r *Routed) error {
	c := s.c
	acks, acknowledged := tx.leases(Acknowledged)
	rejects, rejected := tx.leases(Rejected)
	commit := func() error { return h.Commit(c.Waits, acks, rejects, &r.Messages) }
	err := c.AwaitBucket(commit)
	if errtype.Is[*logstore.DiskFullError](err) {
		c.o.Log.Warnf("connection %s: a transaction is blocked: %v", c.Name, err)
		c.Block(reasonToWait(err, logstore.Durable))
		defer c.Unblock()
		for errtype.Is[*logstore.DiskFullError](err) && !c.holdsUpOthers(err, tx.Bytes) && c.Pause(RetryEvery) {
			err = c.AwaitBucket(commit)
		}
	}
	if err != nil {
		return err
	}
	s.o.Counters.Acknowledged.Add(acknowledged)
	s.o.Counters.Rejected.Add(rejected)
	if acknowledged+rejected > 0 {
		s.o.Counters.SettleCommits.Add(1)
	}
	if r.Messages.Len() > 0 {
		c.o.Counters.PublishCommits.Add(1)
	}
	return nil
}

// Conclude requeues the messages that a committed transaction has nacked. That may follow the
// commit, because a crash in between requeues them too. It waits for the disk, because the crash
// would not count their failures. The credit is freed after the requeues, or later messages would
// overtake the requeued ones.
func (s *Settler) Conclude(tx *Transaction) error {
	requeued := 0
	for _, t := range tx.settled {
		requeued += len(t.entries[Nacked]) + len(t.entries[Refused])
		s.Add(t.ledger, Nacked, t.entries[Nacked])
		s.Add(t.ledger, Refused, t.entries[Refused])
	}
	err := s.Flush()
	for _, t := range tx.settled {
		wake(t.ledger.Free(slices.Concat(t.entries[Acknowledged], t.entries[Rejected]), nil))
	}
	if err == nil && requeued > 0 {
		err = s.c.MakeDurable()
	}
	return err
}
