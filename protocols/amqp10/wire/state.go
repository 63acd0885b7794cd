package wire

import (
	"bytes"

	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
)

// StateKind is the type of a delivery's state.
type StateKind uint8

// These are the delivery states. All but the first two are outcomes.
const (
	NoState  StateKind = 0
	Received StateKind = codeReceived // its position in the message is not kept, because links are never resumed
	Accepted StateKind = codeAccepted
	Rejected StateKind = codeRejected
	Released StateKind = codeReleased
	Modified StateKind = codeModified
	Declared StateKind = codeDeclared
)

// State is the state of a delivery.
type State struct {
	Kind                              StateKind
	Error                             *Error // with Rejected
	DeliveryFailed, UndeliverableHere bool   // with Modified
	Annotations                       amqptype.Value
	// TxnID is the id of the transaction that was Declared. With any other kind, it makes the state
	// part of that transaction.
	TxnID []byte
}

func (s State) clone() State {
	s.Annotations, s.TxnID = s.Annotations.Clone(), bytes.Clone(s.TxnID)
	return s
}

func (f *fields) state() (s State) {
	v, nested := f.composite()
	if nested.code == codeTransactional {
		s.TxnID = nested.required().binary()
		outer := nested
		v, nested = outer.composite()
		f.adopt(&outer)
	}
	switch nested.code {
	case codeReceived, codeAccepted, codeReleased:
	case codeRejected:
		s.Error = nested.error()
	case codeModified:
		s.DeliveryFailed, s.UndeliverableHere, s.Annotations = nested.bool(), nested.bool(), nested.mapping()
	case codeDeclared:
		s.TxnID = nested.required().binary()
	default:
		f.expect(v, false, "delivery state")
		return s
	}
	s.Kind = StateKind(nested.code)
	f.adopt(&nested)
	return s
}

func (s *State) appendTo(dst []byte) []byte {
	if s.TxnID == nil || s.Kind == Declared {
		return s.appendOutcome(dst)
	}
	dst, mark := beginFields(dst, codeTransactional)
	return amqptype.EndFields(s.appendOutcome(amqptype.AppendBinary(dst, s.TxnID)), mark)
}

func (s *State) appendOutcome(dst []byte) []byte {
	if s.Kind == NoState {
		return amqptype.AppendNull(dst)
	}
	dst, mark := beginFields(dst, uint64(s.Kind))
	switch s.Kind {
	case Received:
		dst = amqptype.AppendUlong(amqptype.AppendUint(dst, 0), 0)
	case Rejected:
		dst = s.Error.appendTo(dst)
	case Modified:
		dst = s.Annotations.AppendTo(appendFlag(appendFlag(dst, s.DeliveryFailed), s.UndeliverableHere))
	case Declared:
		dst = amqptype.AppendBinary(dst, s.TxnID)
	}
	return amqptype.EndFields(dst, mark)
}
