package queue

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// equivalent tells whether two values of an argument declare the same queue. A queue without a type
// is a classic queue: some frameworks name that type, and others leave it out.
func equivalent(name string, a, b message.Value) bool {
	return a.Equal(b) || name == argType && isClassic(a) && isClassic(b)
}

// isCompared reports whether a redeclaration must match an argument, given the queue's existing
// arguments. As in RabbitMQ, this applies to the arguments that the queue's type supports, except
// x-consumer-timeout.
func isCompared(name string, has message.Table) bool {
	kind, _ := has.Get(argType)
	_, isSetting := topic.SettingOfArgument(name)
	switch {
	case name == argType, name == argMaxBytes, isSetting:
		return true
	case name == argMaxAge, name == argSegmentBytes:
		return isStreamType(kind)
	case name == argTimeout, isStreamType(kind):
		return false
	case name == argMaxPriority, name == argMode, name == argVersion:
		return isClassic(kind)
	}
	_, meaningful := findArgument(name)
	return meaningful || isCacheArgument(name) && deduplicates(has)
}

func isClassic(queueType message.Value) bool {
	text, _ := queueType.Text()
	return queueType.IsZero() || queueType.IsVoid() || string(text) == "classic"
}

// Quorum queue limits, as in RabbitMQ.
const (
	quorumTimeout       = 30 * time.Minute
	quorumDeliveryLimit = 20
	timeoutMax          = 1<<31 - 1 // ms, 24 days
)

// rulesOf builds a queue's rules from its arguments and policies.
func rulesOf(t *topic.Topic, standard Placement) (rules, error) {
	args, err := argumentsOf(t)
	if err != nil {
		return rules{}, err
	}
	r, err := parseWithPolicies(t.Name, args, AppliedTo(t), standard)
	r.topic = t
	r.retry.backsOff = r.retry.backsOff || !t.IsDeclared() // an undeclared topic cannot configure retries
	if t.Imposed() != nil {
		r.earlierTTLs = parseTTLSteps(t.Imposed().TTLs)
	}
	return r, err
}

// parseRules validates a declaration's arguments and converts them to rules. Unknown arguments are
// ignored, as in RabbitMQ.
func parseRules(queue string, args message.Table, standard Placement) (rules, error) {
	r := rules{placement: standard, limit: -1, ttl: never, length: lengthLimit{most: noLimit}}
	if r.stream = declaresStream(args); r.stream {
		return r, nil // its arguments are settings of the topic, see streamConfig
	}
	r.retry.backsOff = purposeIn(args) != "" || isSubscription(args)
	a := arguments{queue: queue, table: args}
	for _, row := range queueArguments {
		if v, ok := args.Get(row.name); ok && !v.IsVoid() {
			row.read(&a, row.name, &r)
		}
	}
	return r, a.err
}

// consistent rejects the argument combinations that RabbitMQ rejects, and an invalid x-cache-size.
func (d *Declaration) consistent() error {
	a := arguments{queue: d.Name, table: d.Arguments}
	if purposeIn(d.Arguments) == forFeed && d.Purpose != forFeed {
		a.refuse(argDeclaredFor, "only the broker declares a feed")
	}
	if kind := a.word(argType, "classic", "quorum", typeStream); kind == "quorum" || kind == typeStream && d.Purpose != forFeed {
		switch {
		case !d.Durable:
			a.refuse("durable", "a "+kind+" queue must be durable")
		case d.Exclusive:
			a.refuse("exclusive", "a "+kind+" queue cannot be exclusive")
		case d.AutoDelete:
			a.refuse("auto_delete", "a "+kind+" queue cannot be auto-delete")
		}
	}
	if deduplicates(d.Arguments) {
		a.cacheSize()
	}
	return a.err
}

// arguments reads typed values from a table, and keeps the first error.
type arguments struct {
	queue string
	table message.Table
	err   error
}

func (a *arguments) refuse(name, reason string) {
	if a.err == nil {
		a.err = &ArgumentError{a.queue, name, reason}
	}
}

// word returns a string argument that must have one of the given values, or "" if it is absent.
func (a *arguments) word(name string, some ...string) string {
	v, ok := a.table.Get(name)
	if !ok || v.IsVoid() {
		return ""
	}
	text, ok := v.Text()
	if !ok {
		a.refuse(name, "it must be a string, but is '"+valueText(v)+"'")
		return ""
	}
	for _, s := range some {
		if string(text) == s {
			return s
		}
	}
	a.refuse(name, fmt.Sprintf("it must be %s, but is '%s'", strings.Join(some, " or "), text))
	return ""
}

// shortText returns a copy of a text that fits an AMQP short string. An empty text is not nil.
func (a *arguments) shortText(name string) []byte {
	v, _ := a.table.Get(name)
	text, ok := v.Text()
	if !ok || len(text) > math.MaxUint8 {
		a.refuse(name, "it must be a string of at most 255 bytes, but is '"+valueText(v)+"'")
	}
	return append([]byte{}, text...)
}

// number returns an integer argument in the range [from, to]. ok is false if it is absent or
// invalid.
func (a *arguments) number(name string, from, to int64) (n int64, ok bool) {
	v, ok := a.table.Get(name)
	if !ok || v.IsVoid() {
		return 0, false
	}
	n, isNumber := v.Int()
	if !isNumber {
		a.refuse(name, "it must be a whole number, but is '"+valueText(v)+"'")
		return 0, false
	}
	if n < from || n > to {
		a.refuse(name, fmt.Sprintf("it must be from %d to %d, but is %d", from, to, n))
		return 0, false
	}
	return n, true
}

func (a *arguments) flag(name string) bool {
	v, _ := a.table.Get(name)
	on, ok := v.Bool()
	if !ok {
		a.refuse(name, "it must be a boolean, but is '"+valueText(v)+"'")
	}
	return on
}

func valueText(v message.Value) string {
	if v.IsZero() || v.IsVoid() {
		return "none"
	}
	if s, ok := v.Text(); ok {
		return string(s)
	}
	if n, ok := v.Int(); ok {
		return strconv.FormatInt(n, 10)
	}
	if b, ok := v.Bool(); ok {
		return strconv.FormatBool(b)
	}
	if f, ok := v.Float(); ok {
		return strconv.FormatFloat(f, 'g', -1, 64)
	}
	return fmt.Sprintf("a value of type '%c'", v.Type())
}
