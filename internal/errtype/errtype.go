// Package errtype tests the type of an error in a single expression, and marks unsupported input.
package errtype

import "errors"

// Is reports whether err, or an error that it wraps, has type E.
func Is[E error](err error) bool {
	_, found := errors.AsType[E](err)
	return found
}

// Unsupported marks an error about input that is valid, but that this broker cannot serve. The
// result keeps the error's text and type, and also matches errors.ErrUnsupported.
func Unsupported(err error) error { return unsupported{err} }

type unsupported struct{ error }

func (e unsupported) Unwrap() []error { return []error{e.error, errors.ErrUnsupported} }
