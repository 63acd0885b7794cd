// Package httpcall extracts the caller, the parameters and the dry-run flag from an HTTP request.
package httpcall

import (
	"errors"
	"fmt"
	"slices"
)

type refusal struct {
	status int
	error
}

// Refuse returns an error with an HTTP status.
func Refuse(status int, format string, args ...any) error {
	return refusal{status, fmt.Errorf(format, args...)}
}

func Status(err error) (status int, ok bool) {
	refused, ok := errors.AsType[refusal](err)
	return refused.status, ok
}

// IsAny reports whether an error has one of the types that the targets point to.
func IsAny(err error, targets ...any) bool {
	return slices.ContainsFunc(targets, func(target any) bool { return errors.As(err, target) })
}
