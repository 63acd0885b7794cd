package amqp10

import (
	"slices"
	"strconv"
	"time"

	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
	"github.com/polylog-broker/polylog/viewlayer/selector"
)

// These are RabbitMQ's stream filters, and the link property that sets a consumer's priority.
const (
	filterOffset     = "rabbitmq:stream-offset-spec"
	filterValues     = "rabbitmq:stream-filter"
	filterUnfiltered = "rabbitmq:stream-match-unfiltered"
	propertyPriority = "rabbitmq:priority"
)

// These filters have a numeric descriptor. Selectors and no-local are Apache's, used by JMS.
const (
	filterSelector = "apache.org:selector-filter:string"
	filterNoLocal  = "apache.org:no-local-filter:list"
	filterSQL      = "amqp:sql-filter"

	codeSelector, codeNoLocal                            = 0x468c_0000_0004, 0x468c_0000_0003
	codeSQL, codePropertiesFilter, codeApplicationFilter = 0x120, 0x173, 0x174
)

var filterCodes = map[string]uint64{
	filterSelector: codeSelector, filterNoLocal: codeNoLocal, filterSQL: codeSQL,
	filterProperties: codePropertiesFilter, filterApplicationProperties: codeApplicationFilter,
}

// streamArguments maps each of these filters to its consumer argument.
var streamArguments = map[string]string{
	filterOffset: "x-stream-offset", filterValues: "x-stream-filter", filterUnfiltered: "x-stream-match-unfiltered",
}

// selection is what the filters and properties of an attach ask for.
type selection struct {
	arguments  message.Table // the consumer's arguments
	streamOnly string        // a filter that only the reader of a stream may have, if there is one
	sieve
	selector, sql string // as the client wrote them; empty if absent
	noLocal       bool
}

// sieve holds the filters that a link applies to each message. The zero value passes every message.
type sieve struct {
	expression expression
	selectors  []*selector.Selector
}

// passes tries the filters on the converter's last message. The caller holds the session's lock.
func (v *sieve) passes(s *session) bool {
	if len(v.expression)+len(v.selectors) == 0 {
		return true
	}
	o := &s.outgoing
	head := o.converter.Head()
	if o.selectable == nil {
		o.selectable = &selector.Message{}
	}
	o.selectable.Reset(head, s.c.srv.o.Now().UnixMilli())
	defer o.selectable.Reset(message.Head10{}, 0) // the session may drop its converter's memory
	return v.expression.matches(&head) &&
		!slices.ContainsFunc(v.selectors, func(each *selector.Selector) bool { return !each.Selects(o.selectable) })
}

func (v *sieve) size() (n int) {
	for _, each := range v.selectors {
		n += each.Size()
	}
	return n
}

// addSelector parses a filter, and keeps its text unless that is blank.
func (sel *selection) addSelector(filter amqptype.Value, what string, d selector.Dialect, text *string) error {
	written, ok := filter.Text()
	if !ok || *text != "" {
		return raise(wire.InvalidField, "a source can have only one %s, which must be a string", what)
	}
	parsed, err := selector.Parse(string(written), d)
	if err != nil {
		return raise(wire.InvalidField, "invalid %s: %v", what, err)
	}
	if parsed != nil {
		sel.selectors, *text = append(sel.selectors, parsed), string(written)
	}
	return nil
}

// moveToBinding returns the arguments by which the binding of a subscription applies the selectors
// and no-local, so that its queue gets no other messages. The link no longer applies them.
func (sel *selection) moveToBinding(local message.Sender) (message.Table, error) {
	var b message.TableBuilder
	if sel.selector != "" {
		b.Text(exchange.ArgSelector, sel.selector)
	}
	if sel.sql != "" {
		b.Text(exchange.ArgSQLFilter, sel.sql)
	}
	if sel.noLocal {
		exchange.Exclude(&b, local)
	}
	sel.selectors, sel.noLocal = nil, false
	return b.Table()
}

// checkFor refuses the filters that a reader of a queue or of a stream cannot have.
func (sel *selection) checkFor(name string, streams, browses bool) error {
	switch {
	case sel.noLocal:
		return raise(wire.NotImplemented, "the filter no-local needs a subscription to a topic or an exchange, but '%s' is neither", name)
	case streams:
		return nil
	case sel.streamOnly != "":
		return raise(wire.PreconditionFailed, "the filter %s needs a stream, or %s on a topic whose ack.policy is retain, but '%s' is read as a queue",
			sel.streamOnly, filterOffset, name)
	case len(sel.selectors) > 0 && !browses:
		return raise(wire.NotImplemented, "a selector or SQL filter is not supported for the consumers of a queue; browse '%s', "+
			"bind a queue with %s, or read a stream or a Kafka topic with the filter %s", name, exchange.ArgSelector, filterOffset)
	}
	return nil
}

// selectionOf refuses the filters that are not supported, because ignoring one would deliver the
// wrong messages. If start is not empty, it is the default for a missing offset filter.
func selectionOf(a *wire.Attach, start string) (sel selection, err error) {
	var b message.TableBuilder
	for key, filter := range a.Source.Filter.Entries() {
		name, _ := key.Text()
		kind, ok := filter.Descriptor().Text()
		if !ok {
			kind = name
		}
		code, ok := filter.Code(filterCodes)
		if !ok {
			code = filterCodes[string(kind)]
		}
		switch argument := streamArguments[string(kind)]; {
		case filter.IsNull() && filter.Descriptor().IsNull():
		case code == codeSelector:
			err = sel.addSelector(filter, "selector", selector.JMS, &sel.selector)
		case code == codeSQL:
			err = sel.addSelector(filter, "SQL filter", selector.SQL, &sel.sql)
		case code == codeNoLocal:
			sel.noLocal = true
		case code == codePropertiesFilter, code == codeApplicationFilter:
			sel.streamOnly, err = string(kind), sel.expression.add(filter, code)
		case argument == "":
			err = raise(wire.NotImplemented, "the filter '%.100s' is not supported", name)
		case !addArgument(&b, argument, filter, true):
			err = raise(wire.InvalidField, "the filter %s has a value of the wrong type", kind)
		default:
			if sel.streamOnly = string(kind); sel.streamOnly == filterOffset {
				start = ""
			}
		}
		if err != nil {
			return sel, err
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
		return sel, raise(wire.InvalidField, "the filters are invalid: %v", err)
	}
	return sel, nil
}

// lastMillis is the end of the year 9999, the latest time that RFC 3339 can express.
const lastMillis = 253402300799999

// addArgument adds a filter's value, and reports false if no argument has its type. The queue
// checks the rest.
func addArgument(b *message.TableBuilder, name string, v amqptype.Value, mayNest bool) bool {
	if text, ok := v.Text(); ok {
		b.Text(name, string(text))
	} else if n, ok := v.Int(); ok {
		b.Int64(name, n)
	} else if ms, ok := v.Timestamp(); ok {
		// A table's timestamps have a resolution of one second.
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
