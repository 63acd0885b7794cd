package schema

import (
	"errors"
	"fmt"
)

// Code is an error code of Confluent's registry. Clients depend on these numbers.
type Code int

// The codes. The first three digits of each are its HTTP status.
const (
	NoSubject         Code = 40401
	NoVersion         Code = 40402
	NoSchema          Code = 40403
	SubjectDeleted    Code = 40404
	SubjectNotDeleted Code = 40405
	VersionDeleted    Code = 40406
	VersionNotDeleted Code = 40407
	NoSettings        Code = 40408
	NoMode            Code = 40409
	Incompatible      Code = 409
	InvalidSchema     Code = 42201
	InvalidVersion    Code = 42202
	InvalidLevel      Code = 42203
	InvalidMode       Code = 42204
	NotPermitted      Code = 42205
	Referenced        Code = 42206
	InvalidSubject    Code = 42208
	TooLarge          Code = 42209
)

// Error is the registry's refusal of a request.
type Error struct {
	Code   Code
	Reason string
}

func (e *Error) Error() string { return e.Reason }

// Refuse returns an *Error.
func Refuse(code Code, format string, args ...any) error {
	return &Error{code, fmt.Sprintf(format, args...)}
}

// Is reports whether an error is an *Error with the code.
func Is(err error, code Code) bool {
	refusal, ok := errors.AsType[*Error](err)
	return ok && refusal.Code == code
}

func noSubject(subject string) error {
	return Refuse(NoSubject, "the subject '%s' is not found", subject)
}
func noVersion(number int) error { return Refuse(NoVersion, "version %d is not found", number) }
