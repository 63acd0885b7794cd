package amqp

import (
	"errors"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// transaction is what a channel has published and settled since tx.select, commit or rollback. It
// is in memory only, so closing the channel rolls it back.
type transaction struct {
	published amqpconn.Spool[bool] // with the flag mandatory
	bytes     int                  // of published, as the limits count them
	// settled holds the deliveries that were taken out of the ledger, by how they end. They count
	// against the prefetch until the commit. basic.recover is not transactional.
	settled    [recovered][]entry
	deliveries int // in settled
}

const (
	// txDeliveriesMax bounds the deliveries that one transaction settles.
	txDeliveriesMax = 1 << 18
	// txMessageOverhead is what a message counts beside its bytes, so that empty ones are bounded too.
	txMessageOverhead = 64
	// uncommittedMax bounds the bytes in the transactions of all channels of a connection.
	uncommittedMax = 128 << 20
)

func (ch *channel) classTx(id wire.MethodID, args []byte) error {
	if id != wire.TxSelectID && id != wire.TxCommitID && id != wire.TxRollbackID {
		return ch.unknown(id)
	}
	if err := wire.New(id).Decode(args); err != nil {
		return err
	}
	defer ch.c.countReceived() // a transaction counts until it is stored
	switch {
	case id == wire.TxSelectID:
		return ch.selectTx()
	case ch.tx == nil:
		return raise(wire.PreconditionFailed, "channel is not transactional")
	case id == wire.TxCommitID:
		return ch.answer(ch.commitTx(ch.takeTx()), false, &wire.TxCommitOk{})
	}
	tx := ch.takeTx()
	ch.ledger.restore(slices.Concat(tx.settled[:]...))
	return ch.reply(&wire.TxRollbackOk{})
}

func (ch *channel) selectTx() error {
	if ch.confirming {
		return raise(wire.PreconditionFailed, "cannot switch from confirm to tx mode")
	}
	if ch.tx == nil {
		ch.tx = &transaction{}
		ch.c.show(func() { ch.transactional = true })
	}
	return ch.reply(&wire.TxSelectOk{})
}

// takeTx returns the channel's transaction, if it is transactional, and begins the next one.
func (ch *channel) takeTx() *transaction {
	tx := ch.tx
	if tx != nil {
		ch.c.uncommitted -= tx.bytes
		ch.tx = &transaction{}
	}
	return tx
}

func (tx *transaction) publish(m *publication) error {
	c := m.ch.c
	size := len(m.Exchange) + len(m.RoutingKey) + len(m.Properties) + len(m.Body) + txMessageOverhead
	switch {
	case tx.bytes+size > publish.GatheringMax:
		return raise(wire.PreconditionFailed, "a transaction publishes at most %d bytes; commit more often", publish.GatheringMax)
	case c.uncommitted+size > uncommittedMax:
		return raise(wire.PreconditionFailed, "the open transactions of a connection hold at most %d bytes; commit more often", uncommittedMax)
	}
	tx.bytes += size
	c.uncommitted += size
	tx.published.Add(&m.Published, m.mandatory)
	return m.ch.chargeTx()
}

func (tx *transaction) settle(how settlement, es []entry) error {
	if tx.deliveries += len(es); tx.deliveries > txDeliveriesMax {
		return raise(wire.PreconditionFailed, "a transaction settles at most %d deliveries; commit more often", txDeliveriesMax)
	}
	tx.settled[how] = append(tx.settled[how], es...)
	return nil
}

func (tx *transaction) leases(how settlement) []queue.Lease {
	return appendLeases(nil, tx.settled[how])
}

// commitTx stores publishes, acks and rejects as one transaction of the log.
func (ch *channel) commitTx(tx *transaction) error {
	c := ch.c
	if err := c.settled(); err != nil {
		return err
	}
	r, err := c.routeTx(tx)
	if err != nil {
		return err
	}
	err = ch.storeTx(tx, &r.messages)
	if is[*logstore.LimitError](err) || is[*publish.OverflowError](err) || is[*publish.SchemaError](err) || errors.Is(err, logstore.ErrConflict) {
		return raise(wire.PreconditionFailed, "the transaction was rolled back: %v", err)
	}
	if err != nil {
		return err
	}
	c.countTx(tx, r)
	for m := range r.returns.All {
		ch.sendBack(m)
	}
	// Requeueing may follow the transaction, because a crash in between requeues too. The credit is
	// freed after it, or later messages would overtake the requeued ones.
	c.settler.add(ch, nacked, tx.settled[nacked])
	c.settler.add(ch, refused, tx.settled[refused])
	err = c.settler.flush()
	wake(ch.ledger.free(slices.Concat(tx.settled[acknowledged], tx.settled[rejected]), nil))
	if err == nil { // the messages count from tx.commit, because the client has not waited before
		c.s.counts.confirmTimes.Add(c.Arrived.Elapsed(), tx.published.Len())
	}
	return err
}

// storeTx commits a routed transaction. A full disk blocks it, as it blocks any publisher.
func (ch *channel) storeTx(tx *transaction, messages *publish.Gathering) error {
	c, acks, rejects := ch.c, tx.leases(acknowledged), tx.leases(rejected)
	commit := func() error { return ch.holder.Commit(c.Waits, acks, rejects, messages) }
	err := c.AwaitBucket(commit)
	if !is[*logstore.DiskFullError](err) {
		return err
	}
	c.s.o.log.Warnf("connection %s: a transaction waits: %v", c.Name, err)
	c.Block("low on disk")
	defer c.Unblock()
	for is[*logstore.DiskFullError](err) && c.Pause(amqpconn.RetryEvery) {
		err = c.AwaitBucket(commit)
	}
	return err
}

// routedTx is the messages of a transaction after routing.
type routedTx struct {
	messages publish.Gathering
	returns  amqpconn.Spool[struct{}] // unroutable and mandatory
	dropped  int64                    // unroutable and not mandatory
	unbound  int64                    // the dropped messages that were meant for a queue
}

// routeTx routes a transaction's messages by the current bindings.
func (c *connection) routeTx(tx *transaction) (*routedTx, error) {
	r, router, now := &routedTx{}, c.s.o.Router, c.s.o.Now().UnixMilli()
	r.messages.Log, r.messages.Gate = c.s.o.Store, router.Gate()
	if tx.bytes > 0 && c.s.o.Store.IsFollowing() {
		if err := router.CatchUp(c.Waits); err != nil {
			return nil, err
		}
	}
	to := exchange.Route{Publisher: c.Rights()}
	for m, mandatory := range tx.published.All {
		err := router.Route(c.vhost, m, &to)
		switch {
		case err != nil:
		case len(to.Queues) > 0:
			err = r.messages.Add(to.Queues, &to.Message, now)
		case mandatory:
			r.returns.Add(&to.Message, struct{}{})
		default:
			r.dropped++
			if exchange.ExpectsQueue(m) {
				r.unbound++
			}
		}
		if err != nil {
			return nil, err
		}
	}
	return r, nil
}

func (c *connection) countTx(tx *transaction, r *routedTx) {
	counts := &c.s.counts
	acks, rejects := int64(len(tx.settled[acknowledged])), int64(len(tx.settled[rejected]))
	counts.acknowledged.Add(acks)
	counts.rejected.Add(rejects)
	c.s.countUnroutable(topic.Dropped, r.dropped)
	counts.unbound.Add(r.unbound)
	if acks+rejects > 0 {
		counts.settleCommits.Add(1)
	}
	if r.messages.Len() > 0 {
		counts.PublishCommits.Add(1)
	}
}
