package amqp10

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
)

// JMS uses these source capabilities for shared subscriptions, with or without a client id.
const capabilityShared, capabilityGlobal = "shared", "global"

// readableMax bounds the readable part of a queue's name, so that it and a digest fit in a Kafka
// topic name.
const readableMax = 200

type subscriptionID struct {
	client, name string
	global       bool // the subscription belongs to no client id
	volatile     bool // the subscription is deleted with its last consumer
}

// subscriptionID returns the id of the durable subscription that the link names. The links of a
// shared subscription have different suffixes after a "|", because AMQP requires unique link names.
func (l *link) subscriptionID(shared bool, capabilities []string) subscriptionID {
	id := subscriptionID{client: l.s.c.sender.Client, name: l.name}
	if shared {
		id.name, _, _ = strings.Cut(id.name, "|")
	}
	if shared && slices.Contains(capabilities, capabilityGlobal) {
		id.client, id.global = "", true
	}
	return id
}

var escapeClient = strings.NewReplacer("%", "%25", ".", "%2E")

// queueName returns the unique name of the subscription's queue. Stored subscriptions are found by
// this name, so its format must never change.
func (id subscriptionID) queueName() string {
	kind, rest := "client", escapeClient.Replace(id.client)+"."+id.name
	if id.global {
		kind, rest = "global", id.name
	}
	if id.volatile {
		kind += "-volatile"
	}
	name := "jms." + kind + "." + rest
	if len(name) <= readableMax {
		return name
	}
	sum := sha256.Sum256([]byte(name))
	start := strings.ToValidUTF8(name[:readableMax], "_")
	return fmt.Sprintf("%s%s.%x", start, strings.Repeat("_", readableMax-len(start)), sum[:16])
}

func (id subscriptionID) String() string {
	if id.global {
		return fmt.Sprintf("subscription %.60q", id.name)
	}
	return fmt.Sprintf("subscription %.60q of client %.60q", id.name, id.client)
}

func (id subscriptionID) errUnknown() error {
	return raise(wire.NotFound, "there is no durable %v", id)
}
