package wire

import (
	"fmt"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
)

// These are the error conditions.
const (
	InternalError         = "amqp:internal-error"
	NotFound              = "amqp:not-found"
	UnauthorizedAccess    = "amqp:unauthorized-access"
	DecodeError           = "amqp:decode-error"
	ResourceLimitExceeded = "amqp:resource-limit-exceeded"
	NotAllowed            = "amqp:not-allowed"
	InvalidField          = "amqp:invalid-field"
	NotImplemented        = "amqp:not-implemented"
	ResourceLocked        = "amqp:resource-locked"
	PreconditionFailed    = "amqp:precondition-failed"
	ResourceDeleted       = "amqp:resource-deleted"
	IllegalState          = "amqp:illegal-state"
	FrameSizeTooSmall     = "amqp:frame-size-too-small"
	ConnectionForced      = "amqp:connection:forced"
	FramingError          = "amqp:connection:framing-error"
	WindowViolation       = "amqp:session:window-violation"
	ErrantLink            = "amqp:session:errant-link"
	HandleInUse           = "amqp:session:handle-in-use"
	UnattachedHandle      = "amqp:session:unattached-handle"
	DetachForced          = "amqp:link:detach-forced"
	TransferLimitExceeded = "amqp:link:transfer-limit-exceeded"
	MessageSizeExceeded   = "amqp:link:message-size-exceeded"
	LinkStolen            = "amqp:link:stolen"
)

// Error says why a delivery was rejected, or why a link, a session or a connection ends.
type Error struct {
	Condition, Description string
	Info                   amqptype.Value
}

// Errorf returns an error with a formatted description.
func Errorf(condition, format string, args ...any) *Error {
	return &Error{Condition: condition, Description: fmt.Sprintf(format, args...)}
}

func (e *Error) Error() string { return e.Condition + ": " + e.Description }

func (f *fields) error() *Error {
	v, nested := f.composite()
	if nested.code != codeError {
		f.expect(v, false, "error")
		return nil
	}
	e := &Error{Condition: nested.required().text(), Description: nested.text(), Info: nested.mapping().Clone()}
	f.adopt(&nested)
	return e
}

func (e *Error) appendTo(dst []byte) []byte {
	if e == nil {
		return amqptype.AppendNull(dst)
	}
	dst, mark := beginFields(dst, codeError)
	dst = amqptype.AppendSymbol(dst, e.Condition)
	// A description may quote names from other protocols, which can be any bytes.
	dst = appendString(dst, strings.ToValidUTF8(e.Description, "\uFFFD"))
	return amqptype.EndFields(e.Info.AppendTo(dst), mark)
}
