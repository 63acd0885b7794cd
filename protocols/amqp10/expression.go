package amqp10

import (
	"bytes"
	"slices"

	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
)

// This file implements the filter expressions with which a stream's reader selects messages, as in
// RabbitMQ 4.1. They are evaluated on the sections that the reader would get, so they also work on
// records of other protocols.
const (
	filterProperties            = "amqp:properties-filter"
	filterApplicationProperties = "amqp:application-properties-filter"

	// conditionsMax bounds the conditions of a link, because each one is tried on every message.
	conditionsMax = 32
)

// propertyNames are the fields of the properties section, in their order.
var propertyNames = []string{
	"message-id", "user-id", "to", "subject", "reply-to", "correlation-id", "content-type", "content-encoding",
	"absolute-expiry-time", "creation-time", "group-id", "group-sequence", "reply-to-group-id",
}

// expression is a set of conditions that a message must all meet.
type expression []condition

type condition struct {
	field int // index in the properties section; negative for an application property
	name  string
	want  amqptype.Value
}

// add adds the conditions of a filter, and shares its bytes.
func (e *expression) add(filter amqptype.Value, code uint64) error {
	if filter.Kind() != amqptype.Map || len(*e)+filter.Len()/2 > conditionsMax {
		return raise(wire.InvalidField, "%s and %s must be maps with at most %d entries in total", filterProperties, filterApplicationProperties, conditionsMax)
	}
	for key, want := range filter.Entries() {
		name, ok := key.Text()
		c := condition{field: -1, name: string(name), want: want}
		if code == codePropertiesFilter {
			c.field = slices.Index(propertyNames, c.name)
			ok = c.field >= 0
		}
		if kind := want.Kind(); !ok || kind == amqptype.List || kind == amqptype.Map || kind == amqptype.Array {
			return raise(wire.InvalidField, "invalid filter on '%.100s': the property is unknown, or the value is not of a simple type", name)
		}
		*e = append(*e, c)
	}
	return nil
}

func (e expression) matches(head *message.Head10) bool {
	return !slices.ContainsFunc(e, func(c condition) bool { return !c.holds(head.Properties, head.ApplicationProperties) })
}

// holds evaluates one condition. Null matches any value, but an application property must be
// present.
func (c *condition) holds(properties, application amqptype.Value) bool {
	if c.field < 0 {
		got := application.Get(c.name)
		return !got.IsNull() && isLike(got, c.want)
	}
	fields := properties.Elements()
	for range c.field {
		fields.Next()
	}
	return isLike(fields.Next(), c.want)
}

// isLike compares integers of any width, and strings with the patterns "&p:PREFIX" and "&s:SUFFIX".
// "&&" escapes "&".
func isLike(got, want amqptype.Value) bool {
	if pattern, ok := want.Text(); ok {
		text, ok := got.Text()
		if prefix, is := bytes.CutPrefix(pattern, []byte("&p:")); is {
			return ok && bytes.HasPrefix(text, prefix)
		}
		if suffix, is := bytes.CutPrefix(pattern, []byte("&s:")); is {
			return ok && bytes.HasSuffix(text, suffix)
		}
		if bytes.HasPrefix(pattern, []byte("&&")) {
			pattern = pattern[1:]
		}
		return ok && bytes.Equal(text, pattern)
	}
	content, hasContent := want.Bytes()
	other, _ := got.Bytes()
	return want.IsNull() || hasContent && got.Kind() == want.Kind() && bytes.Equal(content, other) ||
		agree(got, want, amqptype.Value.Int) || agree(got, want, amqptype.Value.Uint) || agree(got, want, amqptype.Value.Float) ||
		agree(got, want, amqptype.Value.Bool) || agree(got, want, amqptype.Value.Timestamp)
}

// agree reports whether two values can both be decoded by the same function, and are then equal.
func agree[T comparable](a, b amqptype.Value, read func(amqptype.Value) (T, bool)) bool {
	x, okA := read(a)
	y, okB := read(b)
	return okA && okB && x == y
}
