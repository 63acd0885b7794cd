package amqp10

import (
	"errors"
	"strings"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// descriptionMax bounds the text of an error, so that it fits into the smallest frame.
const descriptionMax = 350

// raise returns a *wire.Error, which is sent to the client unchanged.
func raise(condition, format string, args ...any) error {
	return wire.Errorf(condition, format, args...)
}

// explain converts any error to the one that is sent to the client.
func explain(err error) *wire.Error {
	e := wire.Error{Condition: conditionOf(err), Description: err.Error()}
	if known, ok := errors.AsType[*wire.Error](err); ok {
		e = *known
	} else if unknown, ok := errors.AsType[*topic.UnknownError](err); ok {
		e.Description = "no queue '" + unknown.Name + "' in vhost '" + unknown.Namespace + "'"
	} else if full, ok := errors.AsType[*publish.OverflowError](err); ok {
		e.Info = describeFull(full.Queue)
	} else if amqpconn.IsUnavailable(err) {
		e.Description = "this node cannot write to a majority of the cluster; try again, or connect to another node"
	}
	if len(e.Description) > descriptionMax {
		e.Description = strings.ToValidUTF8(e.Description[:descriptionMax], "") + "..."
	}
	return &e
}

// describeFull returns the info by which RabbitMQ's clients learn which queue has refused a
// message.
func describeFull(name string) amqptype.Value {
	b, mark := amqptype.Begin(nil)
	b = amqptype.AppendString(amqptype.AppendSymbol(b, "queue"), strings.ToValidUTF8(name, "\uFFFD"))
	b = amqptype.AppendSymbol(amqptype.AppendSymbol(b, "reason"), "maxlen")
	return amqptype.MustParse(amqptype.EndMap(b, mark))
}

// conditionOf maps the errors of the views to conditions. Any other error is the broker's own
// failure.
func conditionOf(err error) string {
	switch {
	case errtype.Is[*topic.UnknownError](err), errtype.Is[*exchange.UnknownError](err), errtype.Is[*access.NotFoundError](err):
		return wire.NotFound
	case errtype.Is[*queue.GoneError](err):
		return wire.ResourceDeleted
	case errtype.Is[*queue.StreamError](err):
		return wire.NotImplemented
	case errtype.Is[*queue.LockedError](err), errtype.Is[*queue.ExclusiveError](err):
		return wire.ResourceLocked
	case errtype.Is[*access.RefusedError](err), errtype.Is[*queue.InternalError](err), errtype.Is[*exchange.InternalTopicError](err),
		errtype.Is[*exchange.ReservedError](err), errtype.Is[*exchange.InternalError](err):
		return wire.UnauthorizedAccess
	case errtype.Is[*topic.NameError](err):
		return wire.InvalidField
	case errtype.Is[*queue.InequivalentError](err), errtype.Is[*queue.ArgumentError](err), errtype.Is[*queue.MoveError](err),
		errtype.Is[*exchange.PairingError](err),
		errtype.Is[*queue.InUseError](err), errtype.Is[*queue.NotEmptyError](err), errtype.Is[*topic.ConfigError](err), errtype.Is[*topic.ImportError](err),
		errtype.Is[*exchange.InequivalentError](err), errtype.Is[*exchange.ArgumentError](err), errtype.Is[*exchange.InUseError](err),
		errtype.Is[*exchange.TypeError](err), errtype.Is[*publish.SchemaError](err), errtype.Is[*topic.ViolationError](err):
		return wire.PreconditionFailed
	case errtype.Is[*queue.LimitError](err), errtype.Is[*publish.FullError](err), errtype.Is[*publish.OverflowError](err), errtype.Is[*amqpconn.TxLimitError](err),
		errtype.Is[*logstore.DiskFullError](err), errtype.Is[*logstore.LimitError](err), errors.Is(err, budget.ErrFull):
		return wire.ResourceLimitExceeded
	case errtype.Is[*message.TooLargeError](err):
		return wire.MessageSizeExceeded
	case errtype.Is[*message.PropertiesError](err), errtype.Is[*message.TableError](err):
		return wire.DecodeError
	case errtype.Is[*logstore.BucketError](err): // the other links may not need the bucket
		return wire.PreconditionFailed
	case amqpconn.IsUnavailable(err):
		return wire.ConnectionForced
	}
	return wire.InternalError
}

// isBrokers reports whether an error is the broker's fault rather than the client's. Such an error
// closes the connection, so that the client tries another node.
func isBrokers(e *wire.Error) bool {
	return e.Condition == wire.ConnectionForced || e.Condition == wire.InternalError
}

// closeIfFull turns a full disk into an error that closes the connection, because rejecting the
// message would be final. Routing encounters a full disk when it must create a topic or shard.
func closeIfFull(err error) error {
	if errtype.Is[*logstore.DiskFullError](err) {
		return raise(wire.ConnectionForced, "the broker's disk is full; send the message again later")
	}
	return err
}

// requeueReason returns the requeue reason for messages after an error, which may be nil. The
// broker's own failures do not count against a message's delivery limit.
func requeueReason(e *wire.Error) queue.Why {
	if e != nil && isBrokers(e) {
		return queue.BrokerClosed
	}
	return queue.ChannelClosed
}
