package queue

import (
	"time"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore/revision"
	"github.com/polylog-broker/polylog/logstore/upgrade"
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

// support describes how older nodes of a cluster handle an argument. A positive value is the
// revision that all members need before the argument is accepted. Such an argument is also hidden
// from the first release.
type support int

const (
	allNodes    support = 0  // all releases support the argument
	olderIgnore support = -1 // hidden from the first release, which can safely ignore it
)

type valueKind uint8

const (
	textKind valueKind = iota // also for topic settings, which accept any type
	numberKind
	flagKind
)

// queueArgument describes a queue.declare argument that the broker recognizes.
type queueArgument struct {
	name    string
	kind    valueKind
	support support
	// read validates the value and stores it in r. It is called only if the argument is present and
	// not void.
	read func(a *arguments, name string, r *rules)
}

// queueArguments are read in this order, so a row may rely on the rules that earlier rows have set.
var queueArguments = []queueArgument{
	{argType, textKind, allNodes, readType},
	{argRequeue, textKind, allNodes, readRequeue},
	{argTimeout, numberKind, allNodes, whole(0, timeoutMax, func(r *rules, ms int64) { r.timeout = millis(ms) })},
	{argDeliveryLimit, numberKind, allNodes, whole(-1, 1<<31-1, func(r *rules, n int64) { r.limit, r.hasDefaultLimit = n, false })},
	// The mode and the version change nothing, because all messages are in the log.
	{argMode, textKind, allNodes, func(a *arguments, name string, _ *rules) { a.word(name, "default", "lazy") }},
	{argVersion, numberKind, allNodes, func(a *arguments, name string, _ *rules) { a.number(name, 1, 2) }},

	{argMessageTTL, numberKind, olderIgnore, whole(0, message.TTLMax, func(r *rules, ms int64) { r.ttl = ms })},
	{argExpires, numberKind, olderIgnore, whole(1, message.TTLMax, func(r *rules, ms int64) { r.expires = millis(ms) })},

	{"x-undelivered", textKind, allNodes, readUndelivered}, // takes effect only once all nodes support it

	{"x-dead-letter-exchange", textKind, revision.First, readDeadLetterExchange},
	{"x-dead-letter-routing-key", textKind, revision.First, readDeadLetterKey},
	{"x-dead-letter-strategy", textKind, revision.First, readDeadLetterStrategy},

	{"x-max-length", numberKind, revision.First, whole(0, never, func(r *rules, n int64) { r.length.most.messages = n })},
	{argMaxBytes, numberKind, revision.First, whole(0, never, func(r *rules, n int64) { r.length.most.bytes = n })},
	{"x-overflow", textKind, revision.First, readOverflow},

	{argMaxPriority, numberKind, revision.First, whole(0, 255, func(r *rules, n int64) { r.priorityMax = uint8(n) })},
	{"x-single-active-consumer", flagKind, revision.First, func(a *arguments, name string, r *rules) { r.singleActive = a.flag(name) }},

	{argRetryMin, numberKind, revision.First, readRetryMin},
	{"x-delayed-retry-max", numberKind, revision.First, readRetryMax},
	{"x-delayed-retry-type", textKind, revision.First, readRetryType},

	{argDedup, flagKind, revision.First, readDedup},

	{argMaxAge, textKind, revision.First, onlyStreams},
	{argSegmentBytes, numberKind, revision.First, onlyStreams},
}

// findArgument looks up a recognized argument by name.
func findArgument(name string) (queueArgument, bool) {
	for _, row := range queueArguments {
		if row.name == name {
			return row, true
		}
	}
	switch setting, ok := topic.SettingOfArgument(name); { // see declare_settings.go and declare_partitions.go
	case topic.IsSchemaSetting(setting):
		return queueArgument{name: name, support: support(topic.SchemaRevision(setting))}, true
	case setting == topic.ConfigRemoteWrite:
		return queueArgument{name: name, support: revision.Stubs}, true
	case name == argUnranked:
		return queueArgument{name: name, support: revision.Unranked}, true
	case name == argPartitions:
		return queueArgument{name: name, kind: numberKind, support: revision.TopicSettings}, true
	case ok:
		return queueArgument{name: name, support: revision.TopicSettings}, true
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

// supportOf returns how older nodes handle one argument of a declaration.
func supportOf(f message.Field) support {
	if string(f.Name) == argType && isStreamType(f.Value) {
		return revision.First
	}
	row, _ := findArgument(string(f.Name))
	return row.support
}

func (v *View) needsUpgrade(needed int) string {
	return "it is supported once " + upgrade.Obstacle(v.store, needed)
}

// checkUpgraded refuses the arguments that an older member of the cluster would get wrong.
func (v *View) checkUpgraded(d Declaration) error {
	for it := d.Arguments.Fields(); it.Next(); {
		if needed := int(supportOf(it.Field())); needed > 0 && !v.store.AllHaveRevision(needed) {
			return errtype.Unsupported(&ArgumentError{d.Name, string(it.Field().Name), v.needsUpgrade(needed)})
		}
	}
	return nil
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
