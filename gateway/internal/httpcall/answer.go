// Package httpcall holds what the operator's HTTP calls share. A call is a POST with its parameters
// in the URL. Its answer is JSON, and its error is a line of text.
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

// Answer sends the result of a call. statusOf gives the status of errors not made by Refuse.
func Answer(w http.ResponseWriter, answer any, err error, statusOf func(error) int) {
	if err != nil {
		status, ok := Status(err)
		switch {
		case ok:
		case IsRefused(err):
			status = http.StatusForbidden
		case IsAny(err, new(*access.NotFoundError)):
			status = http.StatusNotFound
		default:
			status = statusOf(err)
		}
		http.Error(w, printable.Line(err.Error()), status)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	json.NewEncoder(printable.NewWriter(w)).Encode(answer) //nolint:errcheck // the client is gone
}
