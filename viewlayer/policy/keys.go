package policy

import (
	"slices"
	"strings"
)

// Kind is a set of the things that a policy can apply to.
type Kind uint8

// The kinds. A topic that Kafka or MQTT made has none.
const (
	Classic Kind = 1 << iota
	Quorum
	Stream
	Exchange
	// Subscription is a classic queue that the broker has declared for a subscriber of AMQP 1.0. It
	// accepts a delivery limit from a policy, because it has no other way to get one.
	Subscription

	classics = Classic | Subscription
	queues   = classics | Quorum | Stream
)

// scopes are the values of a policy's apply-to.
var scopes = map[string]Kind{
	"all": queues | Exchange, "queues": queues, "exchanges": Exchange,
	"classic_queues": classics, "quorum_queues": Quorum, "streams": Stream,
}

// precedence says which value wins when a queue's argument and a policy both have a key.
type precedence uint8

const (
	argumentWins   precedence = iota
	policyWins                // for a classic queue the argument still wins
	lowerWins                 // a negative number means no limit
	lowerAboveZero            // 0 means no limit
	unserved                  // the key is stored and has no effect
	ofLinks                   // the key changes no queue or exchange; the gateway creates links from it
	ofCaps                    // the key caps retention; see caps.go
)

// key is a key of a policy's definition. Its argument has "x-" before its name.
type key struct {
	name       string
	precedence precedence
	lackedBy   Kind // queues of these kinds ignore a policy that has the key, as in RabbitMQ
	operator   bool // an operator policy may have the key
}

// AlternateExchange is the only key that has an effect on exchanges alone.
const AlternateExchange = "alternate-exchange"

var keys = slices.Concat(sharedKeys, ownKeys)

// sharedKeys are the keys that some release of RabbitMQ has too.
var sharedKeys = []key{
	{AlternateExchange, argumentWins, 0, false},

	{"message-ttl", lowerWins, Stream, true},
	{"expires", lowerWins, Stream, true},
	{"max-length", lowerWins, Stream, true},
	{"max-length-bytes", lowerWins, 0, true},
	{"overflow", policyWins, Stream, true},
	{"delivery-limit", lowerWins, Classic | Stream, true},
	{"consumer-timeout", lowerAboveZero, 0, false},
	{"dead-letter-exchange", argumentWins, Stream, false},
	{"dead-letter-routing-key", argumentWins, Stream, false},
	{"dead-letter-strategy", argumentWins, classics | Stream, false},
	{"delayed-retry-type", argumentWins, Stream, false},
	{"delayed-retry-min", argumentWins, Stream, false},
	{"delayed-retry-max", argumentWins, Stream, false},
	{"max-age", policyWins, classics | Quorum, false},

	// Every node has every queue, and all messages are in the log.
	{"ha-mode", unserved, Quorum | Stream, true},
	{"ha-params", unserved, Quorum | Stream, true},
	{"ha-sync-mode", unserved, Quorum | Stream, true},
	{"ha-sync-batch-size", unserved, 0, false},
	{"ha-promote-on-shutdown", unserved, Quorum | Stream, false},
	{"ha-promote-on-failure", unserved, Quorum | Stream, false},
	{"queue-master-locator", unserved, Quorum | Stream, true},
	{"queue-leader-locator", unserved, 0, false},
	{"initial-cluster-size", unserved, classics | Quorum, false},
	{"target-group-size", unserved, classics | Stream, true},
	{"queue-mode", unserved, Quorum | Stream, false},
	{"queue-version", unserved, 0, true},
	{"max-in-memory-length", unserved, classics | Stream, true},
	{"max-in-memory-bytes", unserved, classics | Stream, true},
	{"stream-max-segment-size-bytes", unserved, classics | Quorum, false},
	{"stream-filter-size-bytes", unserved, 0, false},

	{"federation-upstream", ofLinks, 0, false},
	{"federation-upstream-set", ofLinks, 0, false},
	{"federation-upstream-pattern", ofLinks, 0, false},
}

// ownKeys are the keys that RabbitMQ does not have.
var ownKeys = []key{
	{"undelivered", argumentWins, 0, false},
	{"ack-policy", argumentWins, Stream, false},
	{"retention-ms", argumentWins, Stream, false},
	{"retention-bytes", argumentWins, Stream, false},
	{"partitions", argumentWins, Stream, false},
	{"ignore-priorities", argumentWins, Stream, true},
	{"record-key-from", argumentWins, 0, false},
	{"remote-storage-enable", argumentWins, 0, false},
	{"remote-write", argumentWins, 0, false},
	{"local-retention-ms", argumentWins, 0, false},
	{"local-retention-bytes", argumentWins, 0, false},
	{"schema-validation", argumentWins, 0, false},
	{"schema-subject", argumentWins, 0, false},
	{"schema-invalid", argumentWins, 0, false},
	{"schema-stamp", argumentWins, 0, false},
	{"schema-version", argumentWins, 0, false},
	{"schema-formats", argumentWins, 0, false},

	{MaxRetentionMillis, ofCaps, 0, true},
	{MaxRetentionBytes, ofCaps, 0, true},
}

func (k key) changesObjects() bool {
	return k.precedence != unserved && k.precedence != ofLinks && k.precedence != ofCaps
}

func findKey(name string) (key, bool) {
	i := slices.IndexFunc(keys, func(k key) bool { return k.name == name })
	if i < 0 {
		return key{}, false
	}
	return keys[i], true
}

// keyNames lists the keys that have an effect, for an error message.
func keyNames(operator bool) string {
	var names []string
	for _, k := range keys {
		if k.changesObjects() && (k.operator || !operator) || operator && k.precedence == ofCaps {
			names = append(names, k.name)
		}
	}
	return strings.Join(names, ", ")
}

// IsQueueKey reports whether a key of a definition has an effect on queues.
func IsQueueKey(name string) bool {
	k, known := findKey(name)
	return known && k.changesObjects() && name != AlternateExchange
}

// IsOwnKey reports whether only Polylog has a key. RabbitMQ refuses such a key.
func IsOwnKey(name string) bool {
	return slices.ContainsFunc(ownKeys, func(k key) bool { return k.name == name })
}

// SharedKeys lists the keys of policies or operator policies that some release of RabbitMQ has too.
func SharedKeys(operator bool) (names []string) {
	for _, k := range sharedKeys {
		if k.operator || !operator {
			names = append(names, k.name)
		}
	}
	return names
}
