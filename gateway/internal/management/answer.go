package management

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"github.com/polylog-broker/polylog/gateway/internal/httpcall"
	"github.com/polylog-broker/polylog/gateway/internal/printable"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/session"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// object is a JSON object. The parameters columns and sort name paths through nested objects.
type object = map[string]any

// reply is an answer whose status is not 200. Its body may be nil.
type reply struct {
	status   int
	location string
	warning  string // for WarningHeader
	body     any
}

var noContent = reply{status: http.StatusNoContent}

// stored returns the answer to a PUT.
func stored(isNew bool) reply {
	if isNew {
		return reply{status: http.StatusCreated}
	}
	return noContent
}

// Tools compare the reason of this error with RabbitMQ's.
var errNotFound = httpcall.Refuse(http.StatusNotFound, "Not Found")

func badRequest(format string, args ...any) error {
	return httpcall.Refuse(http.StatusBadRequest, format, args...)
}

func isGone(err error) bool {
	return errors.Is(err, errNotFound) ||
		httpcall.IsAny(err, new(*topic.UnknownError), new(*queue.GoneError), new(*exchange.UnknownError)) || errors.Is(err, session.ErrAbsent)
}

// statusOf maps the errors of the views. Any other error means that the node could not finish.
func statusOf(err error) int {
	if status, ok := httpcall.Status(err); ok {
		return status
	}
	switch {
	case httpcall.IsRefused(err):
		return http.StatusUnauthorized
	case isGone(err), errors.Is(err, policy.ErrNotFound), httpcall.IsAny(err, new(*access.NotFoundError)):
		return http.StatusNotFound
	case errors.Is(err, budget.ErrFull), errors.Is(err, session.ErrFilter), httpcall.IsAny(err,
		new(*access.InvalidError), new(*access.FixedError), new(*policy.InvalidError), new(*queue.LimitError),
		new(*topic.NameError), new(*topic.ConfigError), new(*topic.PartitionsError),
		new(*queue.LockedError), new(*queue.InternalError), new(*queue.InequivalentError),
		new(*queue.ArgumentError), new(*queue.InUseError), new(*queue.NotEmptyError),
		new(*queue.StreamError), new(*queue.MoveError),
		new(*exchange.InternalTopicError), new(*exchange.InternalError), new(*exchange.ReservedError),
		new(*exchange.TypeError), new(*exchange.InequivalentError), new(*exchange.InUseError),
		new(*exchange.ArgumentError), new(*publish.FullError),
		new(*message.TableError), new(*message.PropertiesError), new(*message.TooLargeError)):
		return http.StatusBadRequest
	}
	return http.StatusServiceUnavailable
}

// errorNames are RabbitMQ's.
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

// WriteError answers with an error in the API's form.
func WriteError(w http.ResponseWriter, err error) {
	status := statusOf(err)
	if errors.Is(err, httpcall.ErrNoLogin) {
		w.Header().Set("WWW-Authenticate", `Basic realm="Polylog"`)
	}
	writeJSON(w, status, object{"error": errorNames[status], "reason": err.Error()})
}

func writeJSON(w http.ResponseWriter, status int, body any) {
	beginJSON(w, status).Encode(body) // the client is gone
}

func beginJSON(w http.ResponseWriter, status int) *json.Encoder {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(status)
	e := json.NewEncoder(printable.NewWriter(w))
	e.SetEscapeHTML(false)
	return e
}

// send writes the result of a route.
func (c *call) send(w http.ResponseWriter, answer any) error {
	switch a := answer.(type) {
	case list:
		return c.sendList(w, a.indexed())
	case indexed:
		return c.sendList(w, a)
	case selection:
		return c.sendSelection(w, a)
	case object:
		writeJSON(w, http.StatusOK, c.columns().of(a))
	case reply:
		if a.location != "" {
			w.Header().Set("Location", a.location)
		}
		if a.warning != "" {
			w.Header().Set(WarningHeader, a.warning)
		}
		if a.body != nil {
			writeJSON(w, a.status, a.body)
		} else {
			w.WriteHeader(a.status)
		}
	default:
		writeJSON(w, http.StatusOK, a)
	}
	return nil
}

// at adds the place in a document to an error.
func at(place string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", place, err)
}
