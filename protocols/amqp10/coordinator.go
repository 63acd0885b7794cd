package amqp10

import (
	"slices"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// These are the error conditions of part 4 of the specification.
const (
	unknownTransaction = "amqp:transaction:unknown-id"
	rolledBack         = "amqp:transaction:rollback"
)

// These are the descriptors of the requests to a coordinator.
const codeDeclare, codeDischarge = 0x31, 0x32

var requestCodes = map[string]uint64{"amqp:declare:list": codeDeclare, "amqp:discharge:list": codeDischarge}

// transactionsMax bounds the open transactions of one coordinator link.
const transactionsMax = 16

var errXA = raise(wire.NotImplemented, "distributed transactions (XA) are not supported")

// coordinator is the broker's end of a link that declares and discharges transactions. They roll
// back when the link ends.
type coordinator struct {
	inbound
	open    int  // number of open transactions
	rejects bool // the client supports the outcome "rejected"; otherwise an error ends the link
}

func (l *link) attachCoordinator(a *wire.Attach) error {
	const local = "amqp:local-transactions"
	if wanted := a.Target.Capabilities; slices.Contains(wanted, "amqp:distributed-transactions") && !slices.Contains(wanted, local) {
		return errXA
	}
	k := &coordinator{rejects: a.Source == nil || len(a.Source.Outcomes) == 0 || slices.Contains(a.Source.Outcomes, "amqp:rejected:list")}
	k.l, k.take, k.ended = l, k.request, k.rollBackAll
	served := wire.Terminus{Capabilities: []string{local, "amqp:multi-txns-per-ssn"}}
	k.accept(a, &wire.Attach{Target: &wire.Target{Coordinator: true, Terminus: served}})
	return nil
}

func (k *coordinator) request(d *arrival, payload []byte) error {
	if d.settled {
		return raise(wire.IllegalState, "a request to the coordinator must not be sent settled")
	}
	state, err := k.perform(payload)
	if err != nil {
		e := explain(err)
		if !k.rejects || isBrokers(e) { // after the broker's own error, the outcome of a commit is unknown
			return err
		}
		state = wire.State{Kind: wire.Rejected, Error: e}
	}
	k.l.sendOutcome(d.id, d.id, state)
	return nil
}

func (k *coordinator) perform(payload []byte) (state wire.State, err error) {
	var s message.Sections
	if err := s.Parse(payload); err != nil {
		return state, raise(wire.DecodeError, "%v", err)
	}
	code, _ := s.Value.Code(requestCodes)
	fields := s.Value.Elements()
	first := fields.Next()
	switch {
	case code == codeDischarge:
		id, _ := first.Bytes()
		fails, _ := fields.Next().Bool()
		return wire.State{Kind: wire.Accepted}, k.discharge(id, fails)
	case code != codeDeclare:
		return state, raise(wire.DecodeError, "a coordinator takes only declare and discharge")
	case !first.IsNull():
		return state, errXA
	case k.open >= transactionsMax:
		return state, raise(wire.ResourceLimitExceeded, "a coordinator link can have at most %d open transactions", transactionsMax)
	}
	return wire.State{Kind: wire.Declared, TxnID: k.l.s.c.transactions.declare(k)}, nil
}

// discharge commits a transaction, or rolls it back if the client says so or the commit fails. A
// rollback counts as a failed delivery, so a message that always causes one hits its limit.
func (k *coordinator) discharge(id []byte, fails bool) error {
	c := k.l.s.c
	tx, err := c.transactions.find(id)
	if err != nil {
		return err
	}
	defer c.forgetTransaction(string(id), tx)
	if fails {
		tx.rollBack(queue.Rejected)
		return nil
	}
	if err = tx.commit(); err == nil {
		return nil
	}
	e := explain(err)
	if isBrokers(e) {
		return err // the end of the connection requeues what the commit has not settled
	}
	if errtype.Is[*logstore.DiskFullError](err) { // the broker's failure says nothing about the messages
		tx.rollBack(queue.BrokerClosed)
	} else {
		tx.rollBack(queue.Rejected)
	}
	e.Description = "the transaction was rolled back: " + e.Description
	// Qpid JMS reports the specification's condition as a result in doubt, and any other as a
	// rollback.
	if !c.isQpidJMS {
		e.Condition = rolledBack
	}
	return e
}

func (k *coordinator) rollBackAll(why queue.Why) {
	c := k.l.s.c
	for id, tx := range c.transactions.open {
		if tx.of == k {
			tx.rollBack(why)
			c.forgetTransaction(id, tx)
		}
	}
}
