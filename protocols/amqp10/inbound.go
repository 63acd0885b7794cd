package amqp10

import (
	"bytes"
	"sync/atomic"

	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

const (
	// firstCredit is a link's credit while the size of its messages is unknown. A link that does not
	// publish always gets this much.
	firstCredit = 256
	// A publishing link gets credit for half of the publish buffer, but within these bounds.
	creditMin, creditMax = 2, amqpconn.WriteBatchMax / 2
	// messageOverhead is added to each message's size, so that empty messages are limited too.
	messageOverhead = 64
	// unfinishedMax limits a connection's partly received messages, as a multiple of the maximum
	// message size.
	unfinishedMax = 8
)

// inbound is the broker's end of a link on which the client sends. It grants credit, and
// reassembles messages from frames.
type inbound struct {
	l         *link
	take      func(d *arrival, payload []byte) error // is called for each message; an error detaches the link
	check     func() error                           // checks the client's permissions; may be nil
	ended     func(why queue.Why)                    // is called after the link ends; may be nil
	publishes bool                                   // the messages go to the connection's publisher

	// count is the delivery-count, and limit its value when the credit is used up. Listings read them.
	count, limit atomic.Uint32
	granted      uint32 // the credit after the last grant
	bytes        int    // size of the messages since the last grant

	arriving bool // a message is partly received
	arrival  arrival
	partial  []byte
}

type arrival struct {
	id      uint32
	settled bool   // the delivery is pre-settled, so the client wants no outcome
	txn     []byte // the id of its transaction, or nil
}

// acceptInbound answers the attach of a link whose messages are requests. It accepts each message
// for which take returns nil. The payload is valid during the call.
func (l *link) acceptInbound(a *wire.Attach, take func(payload []byte) error) {
	in := &inbound{l: l}
	in.take = func(d *arrival, payload []byte) error {
		err := take(payload)
		if err == nil {
			in.settle(d, wire.State{Kind: wire.Accepted})
		}
		return err
	}
	in.accept(a, &wire.Attach{Target: a.Target, Properties: a.Properties})
}

// accept completes the answer to an attach, sends it, and gives the first credit.
func (in *inbound) accept(a, reply *wire.Attach) {
	reply.Role, reply.SendMode, reply.ReceiveMode, reply.Source = wire.Receiver, a.SendMode, wire.ReceiveFirst, a.Source
	reply.MaxMessageSize = uint64(in.l.s.c.srv.limits.MessageMax)
	in.count.Store(a.InitialDeliveryCount.Value)
	in.limit.Store(a.InitialDeliveryCount.Value)
	in.l.accept(reply, in)
	if in.l.answered {
		in.grant()
	}
}

func (in *inbound) flow(f *wire.Flow) error {
	if f.Echo {
		in.sendFlow()
	}
	return nil
}

func (in *inbound) recheck() error {
	if in.check == nil {
		return nil
	}
	return in.check()
}

func (in *inbound) release(why queue.Why) {
	c := in.l.s.c
	if in.arriving {
		c.transactions.doom(in.arrival.txn, raise(wire.IllegalState, "a link has ended in the middle of a message"))
	}
	in.forgetPartial()
	if in.ended != nil {
		in.ended(why)
	}
	if in.publishes {
		delete(c.input.wanting, in)
		c.countPublishers(-1)
	}
}

func (in *inbound) credit() uint32 {
	count := in.count.Load() // load this before the limit, which is never lower
	return in.limit.Load() - count
}

func (in *inbound) sendFlow() {
	in.l.s.sendFlow(wire.Flow{Handle: wire.Some(in.l.handle), DeliveryCount: wire.Some(in.count.Load()), LinkCredit: wire.Some(in.credit())})
}

// grant renews the link's credit, or notes that the link waits for room in the publisher. Credit is
// never withdrawn, because some clients miscount then.
func (in *inbound) grant() {
	c, credit := in.l.s.c, firstCredit
	if in.publishes {
		if len(c.input.wanting) > 0 {
			c.input.want(in)
			return
		}
		capacity := c.publisher.FreeSpace()
		if capacity == 0 {
			c.input.want(in)
			return
		}
		if messages := int(in.granted - in.credit()); messages > 0 {
			credit = min(max(capacity/(in.bytes/messages+messageOverhead), creditMin), creditMax)
		}
	}
	if uint32(credit) > in.credit() {
		in.limit.Store(in.count.Load() + uint32(credit))
		in.sendFlow()
	}
	in.granted, in.bytes = in.credit(), 0
}

// transfer handles a transfer frame. A message that comes in one frame is not copied.
func (in *inbound) transfer(t *wire.Transfer, payload []byte) error {
	if err := in.identify(t); err != nil {
		return err
	}
	limit := in.l.s.c.srv.limits.MessageMax
	switch size := len(in.partial) + len(payload); {
	case t.Aborted:
	case size > limit:
		return raise(wire.MessageSizeExceeded, "a message has more than %d bytes, which is amqp.message_max", limit)
	case t.More:
		return in.keep(payload)
	default:
		if len(in.partial) > 0 {
			if err := in.keep(payload); err != nil {
				return err
			}
			payload = in.partial
		}
		in.bytes += size
		if err := in.take(&in.arrival, payload); err != nil {
			return err
		}
	}
	in.forgetPartial()
	if in.credit() <= in.granted/2 {
		in.grant()
	}
	return nil
}

// identify notes which delivery a frame belongs to. A new delivery uses up credit.
func (in *inbound) identify(t *wire.Transfer) error {
	d := &in.arrival
	switch {
	case t.Resume:
		return raise(wire.NotImplemented, "link resumption is not supported")
	case t.MessageFormat.Value != 0:
		return raise(wire.NotImplemented, "message-format %d is not supported", t.MessageFormat.Value)
	case in.arriving && t.DeliveryID.Set && t.DeliveryID.Value != d.id:
		return raise(wire.InvalidField, "delivery %d begins before delivery %d is complete", t.DeliveryID.Value, d.id)
	case in.arriving:
	case !t.DeliveryID.Set:
		return raise(wire.InvalidField, "the first transfer of a delivery has no delivery-id")
	case in.credit() == 0:
		return raise(wire.TransferLimitExceeded, "the link has no credit")
	default:
		in.count.Add(1)
		in.arriving, *d = true, arrival{id: t.DeliveryID.Value}
	}
	d.settled = d.settled || t.Settled
	if t.State.TxnID != nil && d.txn == nil {
		if len(t.State.TxnID) > txnIDMax {
			return raise(wire.InvalidField, "a txn-id can have at most %d bytes", txnIDMax)
		}
		d.txn = bytes.Clone(t.State.TxnID)
	}
	return nil
}

// txnIDMax is the specification's bound for the id of a transaction.
const txnIDMax = 32

// keep adds a frame's payload to the message that is arriving, once the memory budget has room.
func (in *inbound) keep(payload []byte) error {
	c := in.l.s.c
	if limit := unfinishedMax * c.srv.limits.MessageMax; c.unfinished+len(payload) > limit {
		return raise(wire.ResourceLimitExceeded, "partially sent messages on this connection exceed %d bytes", limit)
	}
	c.unfinished += len(payload)
	if err := c.AwaitMemory(c.received()); err != nil {
		c.unfinished -= len(payload)
		return err
	}
	if need := len(in.partial) + len(payload); need > cap(in.partial) {
		in.partial = budget.Regrow(in.partial, min(2*need, c.srv.limits.MessageMax))
	}
	in.partial = append(in.partial, payload...)
	return nil
}

func (in *inbound) forgetPartial() {
	in.arriving = false
	if c := in.l.s.c; in.partial != nil {
		c.unfinished -= len(in.partial)
		budget.Recycle(in.partial)
		in.partial = nil
		c.countReceived()
	}
}

// settle immediately sends a delivery's outcome, if the client wants one.
func (in *inbound) settle(d *arrival, outcome wire.State) {
	if !d.settled {
		outcome.TxnID = d.txn
		in.l.sendOutcome(d.id, d.id, outcome)
	}
}
