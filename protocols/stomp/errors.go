package stomp

import (
	"errors"
	"fmt"
	"strings"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
	"github.com/polylog-broker/polylog/protocols/stomp/wire"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// These are the values of an ERROR's "message" header. They match RabbitMQ's where possible.
const (
	badCommand         = "Bad command"
	badConnect         = "Bad CONNECT"
	badTransaction     = "Bad transaction"
	illegalCommand     = "Illegal command"
	invalidDestination = "Invalid destination"
	invalidHeader      = "Invalid header"
	missingHeader      = "Missing Header"
	missingDestination = "Missing destination"
	missingTransaction = "Missing transaction"
	noSubscription     = "No subscription found"
	unknownDestination = "Unknown destination"
	cancelled          = "Server cancelled subscription"

	accessRefused      = "access_refused"
	connectionForced   = "connection_forced"
	internalError      = "internal_error"
	notFound           = "not_found"
	notImplemented     = "not_implemented"
	preconditionFailed = "precondition_failed"
	resourceError      = "resource_error"
	resourceLocked     = "resource_locked"
)

// refusal is an error that is sent to the client in an ERROR frame.
type refusal struct {
	summary, detail       string
	receipt, subscription *string // the ids that the error refers to, if any

	isEarlier bool // the error is about an earlier frame than the reader's current one
	isLogged  bool
	blameless bool // the broker is at fault, and not the client
}

func (r *refusal) Error() string { return r.summary + ": " + r.detail }

// leavesOpen reports whether the connection survives the error. As in RabbitMQ, it survives a
// mistake in a frame's command or headers, but no error that would close an AMQP channel.
func (r *refusal) leavesOpen() bool {
	switch r.summary {
	case badCommand, badTransaction, invalidDestination, invalidHeader, missingDestination, missingHeader, missingTransaction, noSubscription, unknownDestination:
		return !r.isEarlier
	}
	return false
}

// body returns the cause. It is always UTF-8 without a NUL, even where it quotes the client.
func (r *refusal) body() []byte {
	return []byte(strings.ReplaceAll(strings.ToValidUTF8(r.detail, "\uFFFD"), "\x00", "\uFFFD"))
}

// requeueReason returns the requeue reason for the connection's messages. The broker's own failures
// do not count against a message's delivery limit.
func (r *refusal) requeueReason() queue.Why {
	if r.blameless {
		return queue.BrokerClosed
	}
	return queue.ChannelClosed
}

func refuse(summary, format string, args ...any) *refusal {
	return &refusal{summary: summary, detail: fmt.Sprintf(format, args...)}
}

// refuseAs returns a refusal with the text of an AMQP reply code, as RabbitMQ does.
func refuseAs(code, text string) *refusal {
	return &refusal{summary: code, detail: strings.ToUpper(code) + " - " + text, blameless: code == connectionForced || code == internalError}
}

// explain maps the errors of the views and the codec to the error that the client gets. Any other
// error is the broker's own failure.
func explain(err error) *refusal {
	if known, ok := errors.AsType[*refusal](err); ok {
		return known
	}
	if wrong, ok := errors.AsType[*wire.FrameError](err); ok && wrong.TooLarge {
		return refuse("Frame too large", "%v", err)
	} else if ok {
		return refuse("Malformed frame", "%v", err)
	}
	if unknown, ok := errors.AsType[*topic.UnknownError](err); ok {
		return refuseAs(notFound, fmt.Sprintf("no queue '%s' in vhost '%s'", unknown.Name, unknown.Namespace))
	}
	code := internalError
	switch {
	case errtype.Is[*queue.GoneError](err), errtype.Is[*exchange.UnknownError](err):
		code = notFound
	case errtype.Is[*queue.StreamError](err):
		code = notImplemented
	case errtype.Is[*queue.LockedError](err):
		code = resourceLocked
	case errtype.Is[*access.RefusedError](err), errtype.Is[*topic.NameError](err), errtype.Is[*queue.ExclusiveError](err), errtype.Is[*queue.InternalError](err),
		errtype.Is[*exchange.InternalTopicError](err), errtype.Is[*exchange.ReservedError](err), errtype.Is[*exchange.InternalError](err):
		code = accessRefused
	case errtype.Is[*queue.InequivalentError](err), errtype.Is[*queue.ArgumentError](err), errtype.Is[*queue.MoveError](err), errtype.Is[*queue.InUseError](err),
		errtype.Is[*queue.LimitError](err), errtype.Is[*topic.ConfigError](err), errtype.Is[*topic.ImportError](err), errtype.Is[*topic.ViolationError](err),
		errtype.Is[*exchange.ArgumentError](err), errtype.Is[*message.TooLargeError](err), errtype.Is[*amqpconn.TxLimitError](err), errtype.Is[*logstore.LimitError](err),
		errtype.Is[*publish.FullError](err), errtype.Is[*publish.OverflowError](err), errtype.Is[*publish.SchemaError](err), errtype.Is[*amqpconn.PropertyError](err),
		errors.Is(err, budget.ErrFull), errors.Is(err, logstore.ErrConflict):
		code = preconditionFailed
	case errtype.Is[*message.PropertiesError](err), errtype.Is[*message.TableError](err):
		return refuse(invalidHeader, "%v", err)
	case errors.Is(err, access.ErrUndecided):
		return undecided()
	case amqpconn.IsUnavailable(err):
		return refuseAs(connectionForced, "this node cannot write to a majority of the cluster; try again, or connect to another node")
	case errtype.Is[*logstore.DiskFullError](err), errtype.Is[*logstore.BucketError](err), errors.Is(err, budget.ErrEvicted):
		r := refuseAs(resourceError, err.Error())
		r.blameless = errtype.Is[*logstore.BucketError](err)
		return r
	}
	return refuseAs(code, err.Error())
}

// undecided tells a client that its login or permission could not be checked.
func undecided() *refusal {
	return &refusal{summary: "Service unavailable", detail: access.ErrUndecided.Error() + "; try again", isLogged: true, blameless: true}
}
