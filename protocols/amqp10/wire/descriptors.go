package wire

import "strings"

// These are the numeric descriptors of the composite types.
const (
	codeOpen           = 0x10
	codeBegin          = 0x11
	codeAttach         = 0x12
	codeFlow           = 0x13
	codeTransfer       = 0x14
	codeDisposition    = 0x15
	codeDetach         = 0x16
	codeEnd            = 0x17
	codeClose          = 0x18
	codeError          = 0x1d
	codeReceived       = 0x23
	codeAccepted       = 0x24
	codeRejected       = 0x25
	codeReleased       = 0x26
	codeModified       = 0x27
	codeSource         = 0x28
	codeTarget         = 0x29
	codeCoordinator    = 0x30
	codeDeclared       = 0x33
	codeTransactional  = 0x34
	codeSASLMechanisms = 0x40
	codeSASLInit       = 0x41
	codeSASLChallenge  = 0x42
	codeSASLResponse   = 0x43
	codeSASLOutcome    = 0x44
)

// descriptorCodes has the symbolic descriptors, which a peer may send instead.
var descriptorCodes = map[string]uint64{
	"amqp:open:list":                codeOpen,
	"amqp:begin:list":               codeBegin,
	"amqp:attach:list":              codeAttach,
	"amqp:flow:list":                codeFlow,
	"amqp:transfer:list":            codeTransfer,
	"amqp:disposition:list":         codeDisposition,
	"amqp:detach:list":              codeDetach,
	"amqp:end:list":                 codeEnd,
	"amqp:close:list":               codeClose,
	"amqp:error:list":               codeError,
	"amqp:received:list":            codeReceived,
	"amqp:accepted:list":            codeAccepted,
	"amqp:rejected:list":            codeRejected,
	"amqp:released:list":            codeReleased,
	"amqp:modified:list":            codeModified,
	"amqp:source:list":              codeSource,
	"amqp:target:list":              codeTarget,
	"amqp:coordinator:list":         codeCoordinator,
	"amqp:declared:list":            codeDeclared,
	"amqp:transactional-state:list": codeTransactional,
	"amqp:sasl-mechanisms:list":     codeSASLMechanisms,
	"amqp:sasl-init:list":           codeSASLInit,
	"amqp:sasl-challenge:list":      codeSASLChallenge,
	"amqp:sasl-response:list":       codeSASLResponse,
	"amqp:sasl-outcome:list":        codeSASLOutcome,
}

func typeName(code uint64) string {
	for symbol, c := range descriptorCodes {
		if c == code {
			return strings.Split(symbol, ":")[1]
		}
	}
	return "an unknown type"
}
