package wire

import (
	"math"

	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
)

// Role is the end of a link that sends a frame.
type Role bool

const (
	Sender   Role = false
	Receiver Role = true
)

// These are the sender's settle modes.
const (
	SendUnsettled = 0
	SendSettled   = 1
	SendMixed     = 2
)

// These are the receiver's settle modes.
const (
	ReceiveFirst  = 0
	ReceiveSecond = 1
)

// Attach begins a link.
type Attach struct {
	Name                  string
	Handle                uint32
	Role                  Role
	SendMode, ReceiveMode uint8
	Source                *Source
	Target                *Target
	Unsettled             amqptype.Value
	IncompleteUnsettled   bool
	InitialDeliveryCount  Optional
	MaxMessageSize        uint64   // 0 means no limit
	Offered, Desired      []string // capabilities
	Properties            amqptype.Value
}

func decodeAttach(f *fields) *Attach {
	return &Attach{
		Name: f.required().text(), Handle: f.required().uint(0), Role: Role(f.required().bool()),
		SendMode: uint8(f.number(SendMixed, SendMixed)), ReceiveMode: uint8(f.number(ReceiveSecond, ReceiveFirst)),
		Source: f.source(), Target: f.target(), Unsettled: f.mapping().Clone(), IncompleteUnsettled: f.bool(),
		InitialDeliveryCount: f.optional(math.MaxUint32), MaxMessageSize: f.number(math.MaxUint64, 0),
		Offered: f.symbols(), Desired: f.symbols(), Properties: f.mapping().Clone(),
	}
}

// AppendTo appends the encoded performative.
func (p *Attach) AppendTo(dst []byte) []byte {
	dst, mark := beginFields(dst, codeAttach)
	dst = amqptype.AppendString(dst, p.Name)
	dst = amqptype.AppendUint(dst, p.Handle)
	dst = amqptype.AppendBool(dst, bool(p.Role))
	dst = amqptype.AppendUbyte(amqptype.AppendUbyte(dst, p.SendMode), p.ReceiveMode)
	dst = p.Target.appendTo(p.Source.appendTo(dst))
	dst = appendFlag(p.Unsettled.AppendTo(dst), p.IncompleteUnsettled)
	dst = p.InitialDeliveryCount.appendTo(dst)
	if p.MaxMessageSize > 0 {
		dst = amqptype.AppendUlong(dst, p.MaxMessageSize)
	} else {
		dst = amqptype.AppendNull(dst)
	}
	dst = appendSymbols(appendSymbols(dst, p.Offered), p.Desired)
	return amqptype.EndFields(p.Properties.AppendTo(dst), mark)
}

// Detach ends a link.
type Detach struct {
	Handle uint32
	Closed bool
	Error  *Error
}

// AppendTo appends the encoded performative.
func (p *Detach) AppendTo(dst []byte) []byte {
	dst, mark := beginFields(dst, codeDetach)
	dst = appendFlag(amqptype.AppendUint(dst, p.Handle), p.Closed)
	return amqptype.EndFields(p.Error.appendTo(dst), mark)
}

// Terminus holds the fields that a link's source and target have in common.
type Terminus struct {
	Address        string
	HasAddress     bool // distinguishes an empty address from none; encoding needs it only for that
	Durable        uint32
	ExpiryPolicy   string // empty for the default, which is session-end
	Timeout        uint32 // in seconds
	Dynamic        bool
	NodeProperties amqptype.Value
	Capabilities   []string
}

// terminus reads the first fields of a source or a target. The capabilities come last in both.
func (f *fields) terminus() Terminus {
	address := f.textBytes()
	return Terminus{
		Address: string(address), HasAddress: address != nil, Durable: f.uint(0), ExpiryPolicy: f.text(),
		Timeout: f.uint(0), Dynamic: f.bool(), NodeProperties: f.mapping().Clone(),
	}
}

func (t *Terminus) appendFirstFields(dst []byte) []byte {
	if t.HasAddress {
		dst = amqptype.AppendString(dst, t.Address)
	} else {
		dst = appendString(dst, t.Address)
	}
	dst = appendSymbol(amqptype.AppendUint(dst, t.Durable), t.ExpiryPolicy)
	dst = appendFlag(amqptype.AppendUint(dst, t.Timeout), t.Dynamic)
	return t.NodeProperties.AppendTo(dst)
}

// Source is where the messages of a link come from.
type Source struct {
	Terminus
	DistributionMode string
	Filter           amqptype.Value
	DefaultOutcome   State
	Outcomes         []string
}

func (f *fields) source() *Source {
	v, nested := f.composite()
	if nested.code != codeSource {
		f.expect(v, false, "source")
		return nil
	}
	s := &Source{
		Terminus: nested.terminus(), DistributionMode: nested.text(), Filter: nested.mapping().Clone(),
		DefaultOutcome: nested.state().clone(), Outcomes: nested.symbols(),
	}
	s.Capabilities = nested.symbols()
	f.adopt(&nested)
	return s
}

func (s *Source) appendTo(dst []byte) []byte {
	if s == nil {
		return amqptype.AppendNull(dst)
	}
	dst, mark := beginFields(dst, codeSource)
	dst = appendSymbol(s.appendFirstFields(dst), s.DistributionMode)
	dst = s.DefaultOutcome.appendTo(s.Filter.AppendTo(dst))
	dst = appendSymbols(appendSymbols(dst, s.Outcomes), s.Capabilities)
	return amqptype.EndFields(dst, mark)
}

// Target is where the messages of a link go.
type Target struct {
	Terminus
	Coordinator bool // the target is a transaction coordinator, which has only capabilities
}

func (f *fields) target() *Target {
	v, nested := f.composite()
	if nested.code != codeTarget && nested.code != codeCoordinator {
		f.expect(v, false, "target")
		return nil
	}
	t := &Target{Coordinator: nested.code == codeCoordinator}
	if !t.Coordinator {
		t.Terminus = nested.terminus()
	}
	t.Capabilities = nested.symbols()
	f.adopt(&nested)
	return t
}

func (t *Target) appendTo(dst []byte) []byte {
	var mark int
	switch {
	case t == nil:
		return amqptype.AppendNull(dst)
	case t.Coordinator:
		dst, mark = beginFields(dst, codeCoordinator)
	default:
		dst, mark = beginFields(dst, codeTarget)
		dst = t.appendFirstFields(dst)
	}
	return amqptype.EndFields(appendSymbols(dst, t.Capabilities), mark)
}
