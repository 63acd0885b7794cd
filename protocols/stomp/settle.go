package stomp

import (
	"bytes"
	"strconv"

	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
	"github.com/polylog-broker/polylog/protocols/stomp/wire"
)

type ackMode uint8

const (
	ackAuto       ackMode = iota
	ackCumulative         // an ACK or NACK settles the subscription's earlier messages too
	ackIndividual
)

var ackModes = map[string]ackMode{"": ackAuto, "auto": ackAuto, "client": ackCumulative, "client-individual": ackIndividual}

// appendMessageID appends SESSION.SUBSCRIPTION.TAG. With the session, an id from before a reconnect
// cannot settle a different message.
func (c *connection) appendMessageID(b []byte, serial, tag uint64) []byte {
	b = strconv.AppendUint(append(append(b, c.session...), '.'), serial, 10)
	return strconv.AppendUint(append(b, '.'), tag, 10)
}

func (c *connection) parseMessageID(id []byte) (serial, tag uint64, ok bool) {
	session, rest, _ := bytes.Cut(id, []byte("."))
	first, second, _ := bytes.Cut(rest, []byte("."))
	serial, serialErr := strconv.ParseUint(string(first), 10, 64)
	tag, tagErr := strconv.ParseUint(string(second), 10, 64)
	return serial, tag, string(session) == c.session && serialErr == nil && tagErr == nil && serial <= c.serial
}

// settle acts on ACK and NACK. It ignores a message that needs no acknowledgement, or is settled.
func (c *connection) settle(f *wire.Frame, r receipt) error {
	tx, err := c.transactionOf(f)
	if err != nil {
		return err
	}
	header, other := "message-id", "id"
	if c.encoder.Version == wire.V12 {
		header, other = other, header
	}
	id, _ := f.Get(header)
	serial, tag, ok := c.parseMessageID(id)
	if second, found := f.Get(other); found && !ok { // the first header may have been copied from the message
		serial, tag, ok = c.parseMessageID(second)
		id = second
	}
	sub := c.settling[serial]
	if !ok || sub != nil && !sub.ledger.HasIssued(tag) {
		return refuse(invalidHeader, "%s must include a valid '%s' header; %.100q does not match a message delivered on this connection", f.Command, header, id)
	}
	if sub != nil {
		how := amqpconn.Acknowledged
		if f.Command == wire.Nack && !flagOf(f, "requeue", true) {
			how = amqpconn.Rejected
		} else if f.Command == wire.Nack {
			how = amqpconn.Refused // STOMP has no other way to report a failure
		}
		if err := c.settleTag(sub, tag, how, tx); err != nil {
			return err
		}
	}
	c.owe(r)
	return nil
}

func (c *connection) settleTag(sub *subscription, tag uint64, how amqpconn.Settlement, tx *transaction) (err error) {
	var isOpen bool
	c.taken, isOpen = sub.ledger.Take(tag, sub.mode == ackCumulative, c.taken[:0])
	switch {
	case tx != nil && !isOpen: // the commit must not appear to have settled the message
		return refuseAs(preconditionFailed, "the transaction settles a message that is settled already")
	case tx != nil:
		tx.settles[sub] = true
		err = tx.Settle(&sub.ledger, how, c.taken)
	default:
		if how.GoesBack() {
			if c.requeues.MayRefusePublishes() {
				c.publisher.AwaitEarlier()
			}
			c.requeues.NoteEntries(c.taken)
		}
		c.unsynced = true
		c.settler.Add(&sub.ledger, how, c.taken)
		if sub.hasEnded {
			c.forgetIfSettled(sub)
		}
	}
	clear(c.taken)
	if cap(c.taken) > amqpconn.EntriesKept {
		c.taken = nil
	}
	return err
}

// forgetIfSettled forgets a subscription that has ended, once no ACK can have an effect on it.
func (c *connection) forgetIfSettled(sub *subscription) {
	sub.hasEnded = true
	_, err := c.s.o.Store.Live(sub.source.Topic().Shards[0])
	// An aborted transaction returns its messages to the ledger.
	if isDeleted := err != nil; isDeleted || sub.origin.Streamed || sub.ledger.Unsettled() == 0 && !c.isInTransaction(sub) {
		delete(c.settling, sub.serial)
	}
}
