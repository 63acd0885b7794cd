package amqp

import (
	"errors"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func (ch *channel) classTx(id wire.MethodID, args []byte) error {
	if id != wire.TxSelectID && id != wire.TxCommitID && id != wire.TxRollbackID {
		return ch.unknown(id)
	}
	if err := wire.New(id).Decode(args); err != nil {
		return err
	}
	defer ch.c.countReceived() // a transaction counts against the memory budget until it is stored
	switch {
	case id == wire.TxSelectID:
		return ch.selectTx()
	case ch.tx == nil:
		return raise(wire.PreconditionFailed, "channel is not transactional")
	case id == wire.TxCommitID:
		return ch.answer(ch.commitTx(ch.takeTx()), false, &wire.TxCommitOk{})
	}
	ch.takeTx().RollBack()
	return ch.reply(&wire.TxRollbackOk{})
}

func (ch *channel) selectTx() error {
	if ch.confirming {
		return raise(wire.PreconditionFailed, "cannot switch from confirm to tx mode")
	}
	if ch.tx == nil {
		ch.tx = &amqpconn.Transaction{}
		ch.c.show(func() { ch.transactional = true })
	}
	return ch.reply(&wire.TxSelectOk{})
}

// takeTx returns the channel's transaction, if it is transactional, and begins the next one.
func (ch *channel) takeTx() *amqpconn.Transaction {
	tx := ch.tx
	if tx != nil {
		ch.c.uncommitted -= tx.Bytes
		ch.tx = &amqpconn.Transaction{}
	}
	return tx
}

func (ch *channel) publishInTx(m *publication) error {
	if err := ch.tx.Publish(&m.Published, m.mandatory, &ch.c.uncommitted); err != nil {
		return err
	}
	return ch.chargeTx()
}

// commitTx stores publishes, acks and rejects as one transaction of the log.
func (ch *channel) commitTx(tx *amqpconn.Transaction) error {
	c := ch.c
	if err := c.settled(); err != nil {
		return err
	}
	if e := ch.refusal.Load(); e != nil { // the refusal of a publish before tx.select
		return e
	}
	r, err := c.publisher.RouteTx(tx.Published.Len(), tx.Published.All)
	if err != nil {
		return err
	}
	err = c.settler.Commit(ch.ledger.Holder, tx, r)
	if errtype.Is[*logstore.LimitError](err) || errtype.Is[*publish.OverflowError](err) || errtype.Is[*publish.SchemaError](err) || errors.Is(err, logstore.ErrConflict) {
		return raise(wire.PreconditionFailed, "the transaction was rolled back: %v", err)
	}
	if err != nil {
		return err
	}
	c.s.countUnroutable(topic.Dropped, r.Dropped)
	c.s.counts.unbound.Add(r.Unbound)
	for m := range r.Returns.All {
		ch.sendBack(m)
	}
	err = c.settler.Conclude(tx)
	if err == nil { // confirm latency is measured from tx.commit, because the client has not waited before that
		c.s.counts.confirmTimes.Add(c.Arrived.Elapsed(), tx.Published.Len())
	}
	return err
}
