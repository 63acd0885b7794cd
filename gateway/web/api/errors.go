package api

import (
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"slices"

	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/session"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Tools compare the reason of this error with RabbitMQ's.
var ErrNotFound = httpcall.Refuse(http.StatusNotFound, "Not Found")

func BadRequest(format string, args ...any) error {
	return httpcall.Refuse(http.StatusBadRequest, format, args...)
}

// IsGone reports whether an error means that an object does not exist, or no longer does.
func IsGone(err error) bool {
	return errors.Is(err, ErrNotFound) ||
		httpcall.IsAny(err, new(*topic.UnknownError), new(*queue.GoneError), new(*exchange.UnknownError)) || errors.Is(err, session.ErrAbsent)
}

// statuses maps the views' errors to two statuses: RabbitMQ's, and the one used by Polylog's own
// routes for topics, queues and groups. Any other error means that the node could not finish, and
// gets 503.
var statuses = []struct {
	rabbitMQ, own int
	matches       func(error) bool
}{
	{401, 403, httpcall.IsRefused},
	{404, 404, IsGone},
	{404, 404, is(policy.ErrNotFound, new(*access.NotFoundError), new(*group.NotFoundError))},
	{503, 404, is(new(*logstore.UnknownShardError))},
	{404, 400, is(new(*group.InvalidGroupError))},
	{400, 400, is(new(*topic.NameError), new(*topic.ConfigError), new(*topic.PartitionsError), new(*exchange.ArgumentError), new(*group.SettingError))},
	{400, 403, is(new(*queue.LockedError), new(*queue.InternalError))},
	{400, 409, is(new(*queue.ArgumentError), new(*queue.StreamError), new(*queue.MoveError))},
	{409, 409, is(new(*group.NonEmptyGroupError))},
	{409, 409, is(new(*exchange.PairingError))},
	{503, 409, is(new(*topic.ExistsError), new(*topic.GrowthError), new(*topic.FixedPartitionsError), new(*group.TypeError))},
	{400, 503, is(budget.ErrFull, session.ErrFilter,
		new(*access.InvalidError), new(*access.FixedError), new(*policy.InvalidError),
		new(*queue.LimitError), new(*queue.InequivalentError), new(*queue.InUseError), new(*queue.NotEmptyError),
		new(*exchange.InternalTopicError), new(*exchange.InternalError), new(*exchange.ReservedError),
		new(*exchange.TypeError), new(*exchange.InequivalentError), new(*exchange.InUseError), new(*publish.FullError),
		new(*message.TableError), new(*message.PropertiesError), new(*message.TooLargeError))},
}

// is returns a predicate that matches some errors. Each target is an error value, or a pointer to
// an error type.
func is(targets ...any) func(error) bool {
	return func(err error) bool {
		return slices.ContainsFunc(targets, func(target any) bool {
			if value, isValue := target.(error); isValue {
				return errors.Is(err, value)
			}
			// Allocate a new target, because errors.As writes to it and all requests share the original.
			return errors.As(err, reflect.New(reflect.TypeOf(target).Elem()).Interface())
		})
	}
}

// StatusOf returns both statuses of an error.
func StatusOf(err error) (rabbitMQ, own int) {
	if status, ok := httpcall.Status(err); ok {
		return status, status
	}
	for _, row := range statuses {
		if row.matches(err) {
			return row.rabbitMQ, row.own
		}
	}
	return http.StatusServiceUnavailable, http.StatusServiceUnavailable
}

// WithOwnStatus gives an error the status that Polylog's own routes use. A permission error is
// unchanged, because it has the same status on all routes below /api/.
func WithOwnStatus(err error) error {
	if err == nil || httpcall.IsRefused(err) {
		return err
	}
	_, status := StatusOf(err)
	return httpcall.Refuse(status, "%w", err)
}

var errorNames = map[int]string{
	http.StatusBadRequest:            "bad_request",
	http.StatusUnauthorized:          "not_authorised",
	http.StatusForbidden:             "forbidden",
	http.StatusNotFound:              "Object Not Found",
	http.StatusMethodNotAllowed:      "method_not_allowed",
	http.StatusConflict:              "conflict",
	http.StatusPreconditionFailed:    "precondition_failed",
	http.StatusRequestEntityTooLarge: "payload_too_large",
	http.StatusServiceUnavailable:    "service_unavailable",
}

// Some of RabbitMQ's monitoring scripts send their password only to RabbitMQ's realm.
const ownRealm, rabbitMQRealm = "Polylog", "RabbitMQ Management"

func WriteError(w http.ResponseWriter, err error) { writeErrorIn(ownRealm, w, err) }

func writeErrorIn(realm string, w http.ResponseWriter, err error) {
	status, _ := StatusOf(err)
	if errors.Is(err, httpcall.ErrNoLogin) {
		w.Header().Set("WWW-Authenticate", `Basic realm="`+realm+`"`)
	}
	writeJSON(w, status, object{"error": errorNames[status], "reason": err.Error()})
}

// At adds a position in a document to an error.
func At(place string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", place, err)
}
