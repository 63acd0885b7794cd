package api

import (
	"errors"
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

// AbsentHeader names the object that a failed request did not find. The response's reason cannot
// name it, because tools compare that text with RabbitMQ's.
const AbsentHeader = "Polylog-Absent"

type absentError struct {
	error
	kind, name string
}

func (e absentError) Unwrap() error { return e.error }

// Absent attaches the missing object to an error, without changing its text or status.
func Absent(err error, kind, name string) error { return absentError{err, kind, name} }

// explainAbsent returns the value of AbsentHeader, or "" if the error names no missing object.
func (c *Call) explainAbsent(err error) string {
	if e, ok := errors.AsType[absentError](err); ok {
		return c.thereIsNo(e.kind, e.name)
	}
	// An error about a file includes the position in that file, which the header would hide.
	if e, ok := errors.AsType[*access.NotFoundError](err); ok && c.route != nil && !c.route.IsData {
		return c.thereIsNo(e.What, e.Name)
	}
	return ""
}

func (c *Call) thereIsNo(kind, name string) string {
	if kind == "vhost" && (c.Caller.Table == nil || c.Table.HasTag(c.Caller.Identity, access.TagAdministrator)) {
		if unserved, err := c.UnservedVhosts(); err == nil && slices.Contains(unserved, name) {
			return DescribeUnserved(name)
		}
	}
	text := fmt.Sprintf("there is no %s '%.255s'", kind, name)
	if kind != "vhost" && kind != "user" {
		text += fmt.Sprintf(" in vhost '%s'", c.Vhost)
	}
	if kind == "user" && c.Table.Backends() != nil {
		text += "; to manage an LDAP or HTTP user here, first run 'polylog user add NAME -no-password'"
	}
	return text
}

// UnservedVhosts returns the vhosts that were removed from this node's settings, but whose data is
// still stored. It reads all topics and groups.
func (b *Broker) UnservedVhosts() ([]string, error) {
	topics, err := b.Topics.All()
	if err != nil {
		return nil, err
	}
	names := slices.Concat(b.Sessions.Namespaces(), b.Router.Namespaces(), b.Policies().Vhosts(), b.Schemas.Vhosts(), b.Groups.Namespaces())
	for _, t := range topics {
		if !t.Internal {
			names = append(names, t.Namespace)
		}
	}
	// Global parameters are stored under the empty name, which is not a vhost.
	names = slices.DeleteFunc(names, func(name string) bool { return name == "" })
	return b.Table.UnservedVhosts(names), nil
}

// DescribeUnserved explains how an operator can delete or restore an unserved vhost.
func DescribeUnserved(vhost string) string {
	return fmt.Sprintf("the vhost '%s' has data, but is not served; "+
		"`polylog vhost add` serves it again, and `polylog vhost delete` deletes it", vhost)
}
