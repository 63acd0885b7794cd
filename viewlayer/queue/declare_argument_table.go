package queue

import (
	"time"

	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Names of arguments that are also used outside queueArguments.
const (
	argType          = "x-queue-type"
	argRequeue       = "x-requeue"
	argTimeout       = "x-consumer-timeout"
	argDeliveryLimit = "x-delivery-limit"
	argMessageTTL    = "x-message-ttl"
	argExpires       = "x-expires"
	argVersion       = "x-queue-version"
	argMode          = "x-queue-mode"
	argMaxPriority   = "x-max-priority"
	argUnranked      = "x-ignore-priorities"
)

type valueKind uint8

const (
	textKind valueKind = iota // also for topic settings, which accept any type
	numberKind
	flagKind
)

// queueArgument describes a queue.declare argument that the broker recognizes.
type queueArgument struct {
	name string
	kind valueKind
	// read validates the value and stores it in r. It is called only if the argument is present and
	// not void.
	read func(a *arguments, name string, r *rules)
}

// queueArguments are read in this order, so a row may rely on the rules that earlier rows have set.
var queueArguments = []queueArgument{
	{argType, textKind, readType},
	{argRequeue, textKind, readRequeue},
	{argTimeout, numberKind, whole(0, timeoutMax, func(r *rules, ms int64) { r.timeout = millis(ms) })},
	{argDeliveryLimit, numberKind, whole(-1, 1<<31-1, func(r *rules, n int64) { r.limit, r.hasDefaultLimit = n, false })},
	// The mode and the version change nothing, because all messages are in the log.
	{argMode, textKind, func(a *arguments, name string, _ *rules) { a.word(name, "default", "lazy") }},
	{argVersion, numberKind, func(a *arguments, name string, _ *rules) { a.number(name, 1, 2) }},

	{argMessageTTL, numberKind, whole(0, message.TTLMax, func(r *rules, ms int64) { r.ttl = ms })},
	{argExpires, numberKind, whole(1, message.TTLMax, func(r *rules, ms int64) { r.expires = millis(ms) })},

	{"x-undelivered", textKind, readUndelivered},

	{"x-dead-letter-exchange", textKind, readDeadLetterExchange},
	{"x-dead-letter-routing-key", textKind, readDeadLetterKey},
	{"x-dead-letter-strategy", textKind, readDeadLetterStrategy},

	{"x-max-length", numberKind, whole(0, never, func(r *rules, n int64) { r.length.most.messages = n })},
	{argMaxBytes, numberKind, whole(0, never, func(r *rules, n int64) { r.length.most.bytes = n })},
	{"x-overflow", textKind, readOverflow},

	{argMaxPriority, numberKind, whole(0, 255, func(r *rules, n int64) { r.priorityMax = uint8(n) })},
	{"x-single-active-consumer", flagKind, func(a *arguments, name string, r *rules) { r.singleActive = a.flag(name) }},

	{argRetryMin, numberKind, readRetryMin},
	{"x-delayed-retry-max", numberKind, readRetryMax},
	{"x-delayed-retry-type", textKind, readRetryType},

	{argDedup, flagKind, readDedup},

	{argMaxAge, textKind, onlyStreams},
	{argSegmentBytes, numberKind, onlyStreams},
}

// findArgument looks up a recognized argument by name.
func findArgument(name string) (queueArgument, bool) {
	for _, row := range queueArguments {
		if row.name == name {
			return row, true
		}
	}
	if name == argPartitions { // see declare_partitions.go
		return queueArgument{name: name, kind: numberKind}, true
	}
	if _, isSetting := topic.SettingOfArgument(name); isSetting || name == argUnranked { // see declare_settings.go
		return queueArgument{name: name}, true
	}
	return queueArgument{}, false
}

// IsNumberArgument reports whether the value of a queue argument must be a whole number.
func IsNumberArgument(name string) bool {
	row, _ := findArgument(name)
	return row.kind == numberKind
}

// IsFlagArgument reports whether the value of a queue argument must be a boolean.
func IsFlagArgument(name string) bool {
	row, _ := findArgument(name)
	return row.kind == flagKind
}

// whole returns a read function for an integer argument in the range [from, to].
func whole(from, to int64, set func(*rules, int64)) func(*arguments, string, *rules) {
	return func(a *arguments, name string, r *rules) {
		if n, ok := a.number(name, from, to); ok {
			set(r, n)
		}
	}
}

func millis(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }

func readType(a *arguments, name string, r *rules) {
	if a.word(name, "classic", "quorum", typeStream) == "quorum" {
		r.counted, r.limit, r.hasDefaultLimit, r.timeout = true, quorumDeliveryLimit, true, quorumTimeout
	}
}

func readRequeue(a *arguments, name string, r *rules) {
	r.placement = Original
	if a.word(name, "original", "tail") == "tail" {
		r.placement = Tail
	}
}
