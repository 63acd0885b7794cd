package wire

import (
	"math"

	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
)

// Flow carries the state of a session's windows and, with a Handle, of a link's credit.
type Flow struct {
	NextIncomingID                                 Optional
	IncomingWindow, NextOutgoingID, OutgoingWindow uint32
	Handle, DeliveryCount, LinkCredit, Available   Optional
	Drain, Echo                                    bool
	Properties                                     amqptype.Value
}

func (p *Flow) decode(f *fields) *Flow {
	*p = Flow{
		NextIncomingID: f.optional(math.MaxUint32), IncomingWindow: f.required().uint(0),
		NextOutgoingID: f.required().uint(0), OutgoingWindow: f.required().uint(0),
		Handle: f.optional(math.MaxUint32), DeliveryCount: f.optional(math.MaxUint32),
		LinkCredit: f.optional(math.MaxUint32), Available: f.optional(math.MaxUint32),
		Drain: f.bool(), Echo: f.bool(), Properties: f.mapping(),
	}
	return p
}

// AppendTo appends the encoded performative.
func (p *Flow) AppendTo(dst []byte) []byte {
	dst, mark := beginFields(dst, codeFlow)
	for _, n := range [...]Optional{
		p.NextIncomingID, Some(p.IncomingWindow), Some(p.NextOutgoingID), Some(p.OutgoingWindow),
		p.Handle, p.DeliveryCount, p.LinkCredit, p.Available,
	} {
		dst = n.appendTo(dst)
	}
	dst = appendFlag(appendFlag(dst, p.Drain), p.Echo)
	return amqptype.EndFields(p.Properties.AppendTo(dst), mark)
}

const (
	tagMax = 32
	// TransferMax bounds an encoded Transfer that has no State.
	TransferMax = 80
)

// Transfer precedes a message, or a part of one.
type Transfer struct {
	Handle                     uint32
	DeliveryID                 Optional
	DeliveryTag                []byte // at most 32 bytes
	MessageFormat              Optional
	Settled, More              bool
	ReceiveMode                Optional
	State                      State
	Resume, Aborted, Batchable bool
}

func (p *Transfer) decode(f *fields) *Transfer {
	*p = Transfer{
		Handle: f.required().uint(0), DeliveryID: f.optional(math.MaxUint32), DeliveryTag: f.binary(),
		MessageFormat: f.optional(math.MaxUint32), Settled: f.bool(), More: f.bool(), ReceiveMode: f.optional(ReceiveSecond),
		State: f.state(), Resume: f.bool(), Aborted: f.bool(), Batchable: f.bool(),
	}
	if len(p.DeliveryTag) > tagMax {
		f.err = Errorf(DecodeError, "a delivery tag has %d bytes, but at most %d are allowed", len(p.DeliveryTag), tagMax)
	}
	return p
}

// AppendTo appends the encoded performative. Its size does not depend on More.
func (p *Transfer) AppendTo(dst []byte) []byte {
	dst, mark := beginFields(dst, codeTransfer)
	dst = p.DeliveryID.appendTo(amqptype.AppendUint(dst, p.Handle))
	dst = p.MessageFormat.appendTo(appendBinary(dst, p.DeliveryTag))
	dst = amqptype.AppendBool(appendFlag(dst, p.Settled), p.More)
	if p.ReceiveMode.Set {
		dst = amqptype.AppendUbyte(dst, uint8(p.ReceiveMode.Value))
	} else {
		dst = amqptype.AppendNull(dst)
	}
	dst = appendFlag(p.State.appendTo(dst), p.Resume)
	dst = appendFlag(appendFlag(dst, p.Aborted), p.Batchable)
	return amqptype.EndFields(dst, mark)
}

// Disposition carries the state of the deliveries from First to Last.
type Disposition struct {
	Role        Role
	First, Last uint32
	Settled     bool
	State       State
	Batchable   bool
}

func (p *Disposition) decode(f *fields) *Disposition {
	p.Role, p.First = Role(f.required().bool()), f.required().uint(0)
	p.Last, p.Settled, p.State, p.Batchable = f.uint(p.First), f.bool(), f.state(), f.bool()
	return p
}

// AppendTo appends the encoded performative.
func (p *Disposition) AppendTo(dst []byte) []byte {
	dst, mark := beginFields(dst, codeDisposition)
	dst = amqptype.AppendUint(amqptype.AppendBool(dst, bool(p.Role)), p.First)
	dst = Optional{p.Last, p.Last != p.First}.appendTo(dst)
	dst = p.State.appendTo(appendFlag(dst, p.Settled))
	return amqptype.EndFields(appendFlag(dst, p.Batchable), mark)
}
