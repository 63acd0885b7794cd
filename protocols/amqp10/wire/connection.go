package wire

import (
	"math"

	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
)

// Open begins a connection.
type Open struct {
	ContainerID, Hostname string
	MaxFrameSize          uint32
	ChannelMax            uint16
	IdleTimeout           uint32   // in milliseconds; 0 means none
	Offered, Desired      []string // capabilities
	Properties            amqptype.Value
}

func decodeOpen(f *fields) *Open {
	p := &Open{
		ContainerID: f.required().text(), Hostname: f.text(), MaxFrameSize: f.uint(math.MaxUint32),
		ChannelMax: uint16(f.number(math.MaxUint16, math.MaxUint16)), IdleTimeout: f.uint(0),
	}
	f.symbols() // outgoing locales
	f.symbols() // incoming locales
	p.Offered, p.Desired, p.Properties = f.symbols(), f.symbols(), f.mapping().Clone()
	return p
}

// AppendTo appends the encoded performative.
func (p *Open) AppendTo(dst []byte) []byte {
	dst, mark := beginFields(dst, codeOpen)
	dst = amqptype.AppendString(dst, p.ContainerID)
	dst = appendString(dst, p.Hostname)
	dst = amqptype.AppendUint(dst, p.MaxFrameSize)
	dst = amqptype.AppendUshort(dst, p.ChannelMax)
	dst = Optional{p.IdleTimeout, p.IdleTimeout > 0}.appendTo(dst)
	dst = amqptype.AppendNull(amqptype.AppendNull(dst)) // locales
	dst = appendSymbols(appendSymbols(dst, p.Offered), p.Desired)
	return amqptype.EndFields(p.Properties.AppendTo(dst), mark)
}

// Close ends a connection.
type Close struct{ Error *Error }

// AppendTo appends the encoded performative.
func (p *Close) AppendTo(dst []byte) []byte {
	dst, mark := beginFields(dst, codeClose)
	return amqptype.EndFields(p.Error.appendTo(dst), mark)
}

// Begin begins a session.
type Begin struct {
	RemoteChannel                                  Optional // set in a response
	NextOutgoingID, IncomingWindow, OutgoingWindow uint32
	HandleMax                                      uint32
	Offered, Desired                               []string // capabilities
	Properties                                     amqptype.Value
}

func decodeBegin(f *fields) *Begin {
	return &Begin{
		RemoteChannel: f.optional(math.MaxUint16), NextOutgoingID: f.required().uint(0),
		IncomingWindow: f.required().uint(0), OutgoingWindow: f.required().uint(0), HandleMax: f.uint(math.MaxUint32),
		Offered: f.symbols(), Desired: f.symbols(), Properties: f.mapping().Clone(),
	}
}

// AppendTo appends the encoded performative.
func (p *Begin) AppendTo(dst []byte) []byte {
	dst, mark := beginFields(dst, codeBegin)
	if p.RemoteChannel.Set {
		dst = amqptype.AppendUshort(dst, uint16(p.RemoteChannel.Value))
	} else {
		dst = amqptype.AppendNull(dst)
	}
	for _, n := range [...]uint32{p.NextOutgoingID, p.IncomingWindow, p.OutgoingWindow, p.HandleMax} {
		dst = amqptype.AppendUint(dst, n)
	}
	dst = appendSymbols(appendSymbols(dst, p.Offered), p.Desired)
	return amqptype.EndFields(p.Properties.AppendTo(dst), mark)
}

// End ends a session.
type End struct{ Error *Error }

// AppendTo appends the encoded performative.
func (p *End) AppendTo(dst []byte) []byte {
	dst, mark := beginFields(dst, codeEnd)
	return amqptype.EndFields(p.Error.appendTo(dst), mark)
}
