package mqtt

import (
	"errors"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/session"
	"github.com/polylog-broker/polylog/viewlayer/topic"
	"github.com/polylog-broker/polylog/viewlayer/vhostquota"
)

var (
	errGone         = errors.New("the client has disconnected") // the client gets no reason code
	errShuttingDown = wire.Errorf(wire.ServerShuttingDown, "the broker is stopping")
	errSilent       = wire.Errorf(wire.KeepAliveTimeout, "keep alive timeout: no packet received for 1.5 times the interval")
	errEmptyFilter  = wire.Errorf(wire.MalformedPacket, "a topic filter is empty")
	errCredentials  = wire.Errorf(wire.BadUserNameOrPassword, "the user name or the password is wrong")
)

// loggedError is a refusal that the access table has already logged, at its limited rate.
type loggedError struct{ error }

func (e loggedError) Unwrap() error { return e.error }

func isLogged(err error) bool {
	return errtype.Is[loggedError](err) || errtype.Is[*access.RefusedError](err) || errors.Is(err, access.ErrUndecided)
}

// codes has the reason code for each refusal of package session.
var codes = map[error]wire.Code{
	session.ErrTakenOver:      wire.SessionTakenOver,
	session.ErrClientID:       wire.ClientIdentifierNotValid,
	session.ErrTopic:          wire.TopicNameInvalid,
	session.ErrReserved:       wire.NotAuthorized,
	session.ErrClosed:         wire.NotAuthorized,
	access.ErrExpired:         wire.NotAuthorized,
	access.ErrUndecided:       wire.ServerBusy,
	session.ErrPayloadFormat:  wire.PayloadFormatInvalid,
	session.ErrFilter:         wire.TopicFilterInvalid,
	budget.ErrFull:            wire.QuotaExceeded,
	session.ErrSessions:       wire.QuotaExceeded,
	session.ErrRetained:       wire.QuotaExceeded,
	session.ErrSubscriptions:  wire.QuotaExceeded,
	session.ErrNoSubscription: wire.NoSubscriptionExisted,
	session.ErrTooLarge:       wire.QuotaExceeded,
	session.ErrQueueFull:      wire.QuotaExceeded,
	session.ErrUnknownID:      wire.PacketIdentifierNotFound,
	session.ErrAckKind:        wire.ProtocolError,
	session.ErrReceiveMaximum: wire.ReceiveMaximumExceeded,

	// Version 3 has only this code, and Paho's interoperability suite expects it of version 5 too.
	session.ErrDenied: wire.UnspecifiedError,
}

// explain returns the reason code and the reason string for an error. The store's own texts name
// files, and are for the operator only.
func explain(err error) (wire.Code, string) {
	if e, ok := errors.AsType[*wire.Error](err); ok {
		return e.Code, e.Text
	}
	if e, ok := errors.AsType[*vhostquota.Error](err); ok {
		return wire.QuotaExceeded, e.Error()
	}
	for refusal, code := range codes {
		if errors.Is(err, refusal) {
			return code, refusal.Error()
		}
	}
	switch {
	case errtype.Is[*access.RefusedError](err), errtype.Is[*access.VhostRefusedError](err),
		errtype.Is[*access.NotFoundError](err), errtype.Is[*topic.BypassedError](err):
		return wire.NotAuthorized, err.Error()
	case errtype.Is[*publish.SchemaError](err):
		return wire.PayloadFormatInvalid, err.Error()
	case errtype.Is[*logstore.DiskFullError](err):
		return wire.QuotaExceeded, "the broker's disk is full"
	case errtype.Is[*logstore.CorruptError](err):
		return wire.UnspecifiedError, "a message cannot be read, because the broker's log is damaged"
	case errtype.Is[*logstore.BucketError](err):
		return wire.UnspecifiedError, "a message cannot be read from the broker's bucket; try again"
	case errtype.Is[*logstore.LimitError](err):
		return wire.QuotaExceeded, "the session is too large to store"
	case errtype.Is[*logstore.UnavailableError](err), errtype.Is[*logstore.UnknownOutcomeError](err):
		return wire.UseAnotherServer, "this node cannot write to a majority of its cluster"
	}
	return wire.UnspecifiedError, "the broker has failed; its log says why"
}

// connackCode replaces the codes that CONNACK lacks, or that clients mistake for a redirection.
func connackCode(code wire.Code) wire.Code {
	if code == wire.UseAnotherServer || !code.AllowedIn(wire.CONNACK) {
		return wire.ServerUnavailable
	}
	return code
}

// disconnectCode replaces the codes of a failed login, which DISCONNECT lacks.
func disconnectCode(code wire.Code) wire.Code {
	if !code.AllowedIn(wire.DISCONNECT) {
		return wire.NotAuthorized
	}
	return code
}

// reasonString returns a text as the only property of a short packet, if the client accepts that.
func (c *connection) reasonString(text string) wire.Properties {
	const framing = 16
	if framing+len(text) > c.packetMax || !wire.ValidString([]byte(text)) {
		return nil
	}
	return wire.Properties(nil).AddString(wire.ReasonString, text)
}
