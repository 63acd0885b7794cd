// Package httpcall holds what the operator's HTTP calls share. A call is a POST with its parameters
// in the URL. Its answer is JSON, and its error is a line of text.
package httpcall

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"github.com/polylog-broker/polylog/gateway/internal/printable"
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

// Answer sends the result of a call. statusOf gives the status of errors not made by Refuse.
func Answer(w http.ResponseWriter, answer any, err error, statusOf func(error) int) {
	if refused, ok := errors.AsType[refusal](err); ok {
		http.Error(w, printable.Line(err.Error()), refused.status)
		return
	}
	if err != nil {
		http.Error(w, printable.Line(err.Error()), statusOf(err))
		return
	}
	w.Header().Set("Content-Type", "application/json")
	json.NewEncoder(printable.NewWriter(w)).Encode(answer) //nolint:errcheck // the client is gone
}
