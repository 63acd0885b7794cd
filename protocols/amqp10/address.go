package amqp10

import (
	"net/url"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const (
	managementAddress = "/management"
	// topicExchange is the exchange for JMS topics, and for addresses of the form /topic/KEY.
	topicExchange = message.TopicExchange
	// drawnPrefix is the prefix of server-generated queue names, as in AMQP 0-9-1.
	drawnPrefix = "amq.gen-"
	// nameMax bounds names and routing keys, as in AMQP 0-9-1.
	nameMax = 255
)

// address is a queue, or an exchange with a key.
type address struct {
	exchange string // empty for a queue
	key      string // the routing key, or the queue's name
	declares bool   // a missing queue is declared
	// isTopic means that a message without a subscriber counts as sent, as JMS requires.
	isTopic bool
	// bySubject says that each message's subject is its routing key, as in RabbitMQ 3's /exchange/X.
	bySubject bool

	feed      string // the topic to which a receiver binds the queue, if the name has one
	isGuess   bool   // the client did not say whether the name is a queue or a topic, and nothing marks it as a topic
	isBoth    bool   // the topic's messages also go to the queue of its name
	mayChange bool   // the meaning depends on the queues and subscriptions that exist
}

func topicAddress(key string) address {
	return address{exchange: topicExchange, key: key, isTopic: true}
}

// isTemporary reports whether an address names a queue that is deleted with its client. Only the
// broker generates such names, so a missing queue will never come back.
func (a address) isTemporary() bool {
	return a.isQueue() && (strings.HasPrefix(a.key, drawnPrefix) || topic.IsReplyName(a.key))
}

func (a address) isQueue() bool { return a.exchange == "" }

// isTopic reports whether a terminus says that its plain name is a topic, as JMS does.
func isTopic(t *wire.Terminus) bool {
	return slices.Contains(t.Capabilities, "topic") || slices.Contains(t.Capabilities, "temporary-topic")
}

// parseAddress parses the address of a source, a target or a message, without resolving it.
func parseAddress(text string, isTopic bool) (address, error) {
	a, ok := splitAddress(text, isTopic)
	switch {
	case !ok || a.isQueue() && a.key == "":
		return a, raise(wire.InvalidField,
			"the address %.*q is not /queues/QUEUE, /exchanges/EXCHANGE, /exchanges/EXCHANGE/KEY or a plain name; the parts are percent-encoded",
			nameShown, text)
	case len(a.exchange) > nameMax || len(a.key) > nameMax:
		return a, raise(wire.InvalidField, "the names and the key in an address can have at most %d bytes", nameMax)
	case a.exchange == access.DefaultExchange:
		return a, raise(wire.InvalidField, "the default exchange has no address; use /queues/QUEUE")
	}
	a.isTopic = isTopic && !a.isQueue()
	return a, nil
}

func splitAddress(text string, isTopic bool) (address, bool) {
	switch {
	case strings.HasPrefix(text, "/"):
		a, ok := message.ParseAddress10(text)
		return address{exchange: a.Exchange, key: a.Key, declares: a.Declares, bySubject: a.BySubject}, ok
	case isTopic:
		return topicAddress(text), true
	}
	return address{key: text, declares: true}, true
}

func queueAddress(name string) string { return "/queues/" + url.PathEscape(name) }
