package api

import (
	"errors"
	"fmt"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

// AbsentHeader names the object that a failed call has not found. The answer's reason cannot do
// that, because tools compare it with RabbitMQ's.
const AbsentHeader = "Polylog-Absent"

type absentError struct {
	error
	kind, name string
}

func (e absentError) Unwrap() error { return e.error }

// Absent adds the missing object to an error, whose text and status stay.
func Absent(err error, kind, name string) error { return absentError{err, kind, name} }

// explainAbsent returns the value of AbsentHeader, or "" if the error names no missing object.
func (c *Call) explainAbsent(err error) string {
	if e, ok := errors.AsType[absentError](err); ok {
		return c.thereIsNo(e.kind, e.name)
	}
	// The error of a file also has the place in that file, which the header would hide.
	if e, ok := errors.AsType[*access.NotFoundError](err); ok && c.route != nil && !c.route.IsData {
		return c.thereIsNo(e.What, e.Name)
	}
	return ""
}

func (c *Call) thereIsNo(kind, name string) string {
	text := fmt.Sprintf("there is no %s '%.255s'", kind, name)
	if kind != "vhost" && kind != "user" {
		text += fmt.Sprintf(" in vhost '%s'", c.Vhost)
	}
	return text
}
