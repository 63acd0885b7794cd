package amqp

import (
	"errors"
	"fmt"
	"strings"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// exception is an error that is sent to the client, with connection.close or channel.close
// depending on its code.
type exception struct {
	code   wire.Code
	text   string        // the reply text after the code's name
	method wire.MethodID // the method that caused the error, or 0
	// desynced means that the rest of the byte stream cannot be parsed.
	desynced bool
	// blameless means that the broker is at fault, although the code is that of a client error.
	blameless bool
	// cause is an error that explain did not recognize, and treated as the broker's own failure.
	cause error
}

func (e *exception) Error() string { return fmt.Sprintf("%d %s - %s", uint16(e.code), e.code, e.text) }

// replyTextMax is the length of a short string.
const replyTextMax = 255

// replyText returns the text of the close method. It is always valid UTF-8, because clients decode
// it. That holds even if it quotes an invalid name, or is truncated.
func (e *exception) replyText() []byte {
	text := strings.ToValidUTF8(e.code.String()+" - "+e.text, "\uFFFD")
	if len(text) > replyTextMax {
		const more = "..."
		text = strings.ToValidUTF8(text[:replyTextMax-len(more)], "") + more
	}
	return []byte(text)
}

func raise(code wire.Code, format string, args ...any) error {
	return &exception{code: code, text: fmt.Sprintf(format, args...)}
}

// explain maps the errors of the views and the codec to reply codes. Any other error is the
// broker's own failure.
func explain(err error) *exception {
	var known *exception
	if errors.As(err, &known) {
		return known
	}
	text := err.Error()
	var unknown *topic.UnknownError
	switch {
	case errors.As(err, &unknown):
		return &exception{code: wire.NotFound, text: fmt.Sprintf("no queue '%s' in vhost '%s'", unknown.Name, unknown.Namespace)}
	case errtype.Is[*queue.GoneError](err), errtype.Is[*exchange.UnknownError](err):
		return &exception{code: wire.NotFound, text: text}
	case errtype.Is[*queue.StreamError](err):
		return &exception{code: wire.NotImplemented, text: text}
	case errtype.Is[*queue.LockedError](err):
		return &exception{code: wire.ResourceLocked, text: text}
	case errtype.Is[*queue.InequivalentError](err), errtype.Is[*queue.ArgumentError](err), errtype.Is[*queue.MoveError](err), errtype.Is[*exchange.PairingError](err),
		errtype.Is[*queue.InUseError](err), errtype.Is[*queue.NotEmptyError](err), errtype.Is[*topic.ConfigError](err),
		errtype.Is[*queue.LimitError](err), errtype.Is[*amqpconn.TxLimitError](err):
		return &exception{code: wire.PreconditionFailed, text: text}
	case errtype.Is[*topic.NameError](err), errtype.Is[*queue.ExclusiveError](err), errtype.Is[*queue.InternalError](err), errtype.Is[*exchange.InternalTopicError](err):
		return &exception{code: wire.AccessRefused, text: text}
	case errtype.Is[*exchange.ReservedError](err), errtype.Is[*exchange.InternalError](err), errtype.Is[*access.RefusedError](err):
		return &exception{code: wire.AccessRefused, text: text}
	case errtype.Is[*exchange.InequivalentError](err), errtype.Is[*exchange.ArgumentError](err), errtype.Is[*exchange.InUseError](err), errtype.Is[*exchange.TypeError](err):
		return &exception{code: wire.PreconditionFailed, text: text}
	case errors.Is(err, budget.ErrFull): // the same response as RabbitMQ's at its queue limit
		return &exception{code: wire.PreconditionFailed, text: text}
	case errtype.Is[*message.TooLargeError](err), errtype.Is[*publish.FullError](err), errtype.Is[*publish.OverflowError](err), errtype.Is[*topic.ImportError](err),
		errtype.Is[*publish.SchemaError](err), errtype.Is[*topic.ViolationError](err):
		return &exception{code: wire.PreconditionFailed, text: text}
	case errtype.Is[*wire.SyntaxError](err), errtype.Is[*message.PropertiesError](err), errtype.Is[*message.TableError](err):
		return &exception{code: wire.SyntaxErrorCode, text: text}
	case errtype.Is[*wire.FrameError](err):
		return &exception{code: wire.FrameErrorCode, text: text, desynced: true}
	case errors.Is(err, access.ErrUndecided):
		return &exception{code: wire.InternalError, text: text, blameless: true}
	case amqpconn.IsUnavailable(err):
		return &exception{code: wire.ConnectionForced, text: "this node cannot write to a majority of the cluster; try again, or connect to another node"}
	case errtype.Is[*logstore.DiskFullError](err):
		return &exception{code: wire.ResourceError, text: text}
	case errtype.Is[*logstore.BucketError](err): // the other channels may not need the bucket
		return &exception{code: wire.PreconditionFailed, text: text, blameless: true}
	}
	return &exception{code: wire.InternalError, text: text, cause: err}
}
