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

// isCompared reports whether a second declaration must repeat an argument; has are the arguments of
// the first. As in RabbitMQ, only those count that the queue's type knows, except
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

// Limits of quorum queues, as RabbitMQ has them.
const (
	quorumTimeout       = 30 * time.Minute
	quorumDeliveryLimit = 20
	timeoutMax          = 1<<31 - 1 // ms, 24 days
)

// rulesOf reads what a topic's declaration and its policies say.
func rulesOf(t *topic.Topic, standard Placement) (rules, error) {
	args, err := argumentsOf(t)
	if err != nil {
		return rules{}, err
	}
	r, err := parseImposed(t.Name, args, AppliedTo(t), standard)
	r.topic = t
	r.retry.backsOff = r.retry.backsOff || !t.IsDeclared() // no argument or policy could choose
	if t.Imposed() != nil {
		r.earlierTTLs = parseTTLSteps(t.Imposed().TTLs)
	}
	return r, err
}

// parseRules checks the arguments of a declaration and says what they mean. Those that it does not
// know are allowed and mean nothing, as in RabbitMQ.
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

// consistent refuses combinations that RabbitMQ refuses, and an invalid x-cache-size.
func (d *Declaration) consistent() error {
	a := arguments{queue: d.Name, table: d.Arguments}
	if purposeIn(d.Arguments) == forFeed && d.Purpose != forFeed {
		a.refuse(argDeclaredFor, "only the broker declares a feed")
	}
	if kind := a.word(argType, "classic", "quorum", typeStream); kind == "quorum" || kind == typeStream && d.Purpose != forFeed {
		switch {
		case !d.Durable:
			a.refuse("durable", "a "+kind+" queue is durable")
		case d.Exclusive:
			a.refuse("exclusive", "a "+kind+" queue is not exclusive")
		case d.AutoDelete:
			a.refuse("auto_delete", "a "+kind+" queue is not deleted with its last consumer")
		}
	}
	if deduplicates(d.Arguments) {
		a.cacheSize()
	}
	return a.err
}

// arguments reads a table and remembers the first thing that is wrong with it.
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

// word returns a text that must be one of some; "" if it is not there.
func (a *arguments) word(name string, some ...string) string {
	v, ok := a.table.Get(name)
	if !ok || v.IsVoid() {
		return ""
	}
	text, ok := v.Text()
	if !ok {
		a.refuse(name, "it must be a text, and is '"+valueText(v)+"'")
		return ""
	}
	for _, s := range some {
		if string(text) == s {
			return s
		}
	}
	a.refuse(name, fmt.Sprintf("it must be %s, and is '%s'", strings.Join(some, " or "), text))
	return ""
}

// shortText returns a copy of a text that fits an AMQP short string. An empty text is not nil.
func (a *arguments) shortText(name string) []byte {
	v, _ := a.table.Get(name)
	text, ok := v.Text()
	if !ok || len(text) > math.MaxUint8 {
		a.refuse(name, "it must be a text of at most 255 bytes, and is '"+valueText(v)+"'")
	}
	return append([]byte{}, text...)
}

// number returns a whole number that must lie between two; ok is false if it is not there.
func (a *arguments) number(name string, from, to int64) (n int64, ok bool) {
	v, ok := a.table.Get(name)
	if !ok || v.IsVoid() {
		return 0, false
	}
	n, isNumber := v.Int()
	if !isNumber {
		a.refuse(name, "it must be a whole number, and is '"+valueText(v)+"'")
		return 0, false
	}
	if n < from || n > to {
		a.refuse(name, fmt.Sprintf("it must be from %d to %d, and is %d", from, to, n))
		return 0, false
	}
	return n, true
}

// flag returns a boolean argument that is present.
func (a *arguments) flag(name string) bool {
	v, _ := a.table.Get(name)
	on, ok := v.Bool()
	if !ok {
		a.refuse(name, "it must be a boolean, and is '"+valueText(v)+"'")
	}
	return on
}

// valueText shows a value in an error.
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
