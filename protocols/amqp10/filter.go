package amqp10

import (
	"strconv"
	"time"

	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
)

// RabbitMQ's filters for streams, and the link property that gives a consumer its priority.
const (
	filterOffset     = "rabbitmq:stream-offset-spec"
	filterValues     = "rabbitmq:stream-filter"
	filterUnfiltered = "rabbitmq:stream-match-unfiltered"
	propertyPriority = "rabbitmq:priority"
)

// streamArguments has the consumer argument that each of these filters stands for.
var streamArguments = map[string]string{
	filterOffset: "x-stream-offset", filterValues: "x-stream-filter", filterUnfiltered: "x-stream-match-unfiltered",
}

// selection is what the filters and properties of an attach ask for.
type selection struct {
	arguments  message.Table // of the consumer
	expression expression
	streamOnly string // a filter that only the reader of a stream may have, if there is one
}

// selectionOf refuses the filters that are not served, because ignoring one would deliver the wrong
// messages. A start that is not empty stands in for a missing offset filter.
func selectionOf(a *wire.Attach, start string) (sel selection, err error) {
	var b message.TableBuilder
	for key, filter := range a.Source.Filter.Entries() {
		name, _ := key.Text()
		kind, ok := filter.Descriptor().Text()
		if !ok {
			kind = name
		}
		switch argument := streamArguments[string(kind)]; {
		case filter.IsNull() && filter.Descriptor().IsNull():
			continue
		case isExpression(filter):
			err = sel.expression.add(filter)
		case argument == "":
			err = raise(wire.NotImplemented, "the filter '%.100s' is not served; there are no selectors and no SQL filters", name)
		case !addArgument(&b, argument, filter, true):
			err = raise(wire.InvalidField, "the filter %s has a value of the wrong type", kind)
		}
		if sel.streamOnly = string(kind); err != nil {
			return sel, err
		}
		if sel.streamOnly == filterOffset {
			start = ""
		}
	}
	if start != "" {
		b.Text(streamArguments[filterOffset], start)
	}
	if priority := a.Properties.Get(propertyPriority); !priority.IsNull() {
		n, ok := priority.Int()
		if !ok {
			return sel, raise(wire.InvalidField, "%s must be an integer", propertyPriority)
		}
		b.Int64("x-priority", n)
	}
	if sel.arguments, err = b.Table(); err != nil {
		return sel, raise(wire.InvalidField, "the filters are not usable: %v", err)
	}
	return sel, nil
}

// lastMillis is the end of the year 9999, the last that RFC 3339 has.
const lastMillis = 253402300799999

// addArgument adds a filter's value, and reports false if no argument has its type. The queue checks
// the rest.
func addArgument(b *message.TableBuilder, name string, v amqptype.Value, mayNest bool) bool {
	if text, ok := v.Text(); ok {
		b.Text(name, string(text))
	} else if n, ok := v.Int(); ok {
		b.Int64(name, n)
	} else if ms, ok := v.Timestamp(); ok {
		// A table's timestamps have only seconds.
		b.Text(name, time.UnixMilli(min(max(ms, 0), lastMillis)).UTC().Format(time.RFC3339Nano))
	} else if on, ok := v.Bool(); ok {
		b.Bool(name, on)
	} else {
		return mayNest && addNested(b, name, v)
	}
	return true
}

// addNested adds a list of filter values, or a map from partitions to offsets.
func addNested(b *message.TableBuilder, name string, v amqptype.Value) bool {
	switch v.Kind() {
	case amqptype.List, amqptype.Array:
		b.OpenArray(name)
		for it := v.Elements(); it.More(); {
			if !addArgument(b, "", it.Next(), false) {
				return false
			}
		}
	case amqptype.Map:
		b.OpenTable(name)
		for key, value := range v.Entries() {
			partition, _ := key.Text()
			if n, ok := key.Int(); ok {
				partition = strconv.AppendInt(nil, n, 10)
			}
			if !addArgument(b, string(partition), value, false) {
				return false
			}
		}
	default:
		return false
	}
	b.Close()
	return true
}
