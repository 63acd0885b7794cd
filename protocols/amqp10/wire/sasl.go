package wire

import (
	"math"

	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
)

// The codes of a SASLOutcome.
const (
	SASLOK      = 0
	SASLAuth    = 1 // the credentials are wrong
	SASLSys     = 2 // the server has failed
	SASLSysTemp = 4 // the server has failed temporarily
)

// SASLMechanisms is the server's offer.
type SASLMechanisms struct{ Mechanisms []string }

// SASLInit is the client's choice. Response is nil if the client has sent none.
type SASLInit struct {
	Mechanism string
	Response  []byte
	Hostname  string
}

// SASLChallenge asks the client for more.
type SASLChallenge struct{ Challenge []byte }

// SASLResponse answers a challenge.
type SASLResponse struct{ Response []byte }

// SASLOutcome ends the SASL layer.
type SASLOutcome struct {
	Code uint8
	Data []byte
}

// decodeSASL returns nil if the fields are not those of a SASL frame.
func decodeSASL(f *fields) Performative {
	switch f.code {
	case codeSASLMechanisms:
		return &SASLMechanisms{f.required().symbols()}
	case codeSASLInit:
		return &SASLInit{f.required().text(), f.ownBinary(), f.text()}
	case codeSASLChallenge:
		return &SASLChallenge{f.required().ownBinary()}
	case codeSASLResponse:
		return &SASLResponse{f.ownBinary()} // some clients encode an empty response as null
	case codeSASLOutcome:
		return &SASLOutcome{uint8(f.required().number(math.MaxUint8, 0)), f.ownBinary()}
	}
	return nil
}

// AppendTo appends the encoded performative.
func (p *SASLMechanisms) AppendTo(dst []byte) []byte {
	dst, mark := beginFields(dst, codeSASLMechanisms)
	return amqptype.EndFields(amqptype.AppendSymbols(dst, p.Mechanisms), mark)
}

// AppendTo appends the encoded performative.
func (p *SASLInit) AppendTo(dst []byte) []byte {
	dst, mark := beginFields(dst, codeSASLInit)
	dst = appendBinary(amqptype.AppendSymbol(dst, p.Mechanism), p.Response)
	return amqptype.EndFields(appendString(dst, p.Hostname), mark)
}

// AppendTo appends the encoded performative.
func (p *SASLChallenge) AppendTo(dst []byte) []byte {
	dst, mark := beginFields(dst, codeSASLChallenge)
	return amqptype.EndFields(amqptype.AppendBinary(dst, p.Challenge), mark)
}

// AppendTo appends the encoded performative.
func (p *SASLResponse) AppendTo(dst []byte) []byte {
	dst, mark := beginFields(dst, codeSASLResponse)
	return amqptype.EndFields(amqptype.AppendBinary(dst, p.Response), mark)
}

// AppendTo appends the encoded performative.
func (p *SASLOutcome) AppendTo(dst []byte) []byte {
	dst, mark := beginFields(dst, codeSASLOutcome)
	return amqptype.EndFields(appendBinary(amqptype.AppendUbyte(dst, p.Code), p.Data), mark)
}
