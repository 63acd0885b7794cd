// Package httpcall holds what the operator's HTTP calls share. A call has its parameters in the
// URL, and its answer is JSON. It has a path below /api/polylog/ (package management), and some calls
// also have one that takes http.secret, where an error is a line of text.
package httpcall

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/polylog-broker/polylog/gateway/internal/printable"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// refusal is an error with its HTTP status.
type refusal struct {
	status int
	error
}

// Refuse returns an error that is answered with this status.
func Refuse(status int, format string, args ...any) error {
	return refusal{status, fmt.Errorf(format, args...)}
}

// Status returns the status of an error that Refuse has made.
func Status(err error) (status int, ok bool) {
	refused, ok := errors.AsType[refusal](err)
	return refused.status, ok
}

// IsAny reports whether an error has one of the types that the targets point to.
func IsAny(err error, targets ...any) bool {
	return slices.ContainsFunc(targets, func(target any) bool { return errors.As(err, target) })
}

// WithStatus gives an error the status that statusOf chooses, unless it has one. It leaves the
// refusal of a right without a status, because the management API has another one for that.
func WithStatus(err error, statusOf func(error) int) error {
	switch _, has := Status(err); {
	case err == nil || has || IsRefused(err):
		return err
	case IsAny(err, new(*access.NotFoundError)):
		return refusal{http.StatusNotFound, err}
	}
	return refusal{statusOf(err), err}
}

// Answer sends the result of a call. statusOf gives the status of errors not made by Refuse.
func Answer(w http.ResponseWriter, answer any, err error, statusOf func(error) int) {
	if err != nil {
		status, ok := Status(WithStatus(err, statusOf))
		if !ok {
			status = http.StatusForbidden
		}
		http.Error(w, printable.Line(err.Error()), status)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	json.NewEncoder(printable.NewWriter(w)).Encode(answer) // the client is gone
}
