package amqp10

import (
	"net/url"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

const (
	managementAddress = "/management"
	// topicExchange has the topics of JMS, and those of the form /topic/KEY.
	topicExchange = "amq.topic"
	// nameMax bounds names and routing keys, as in AMQP 0-9-1.
	nameMax = 255
)

// address is a queue, or an exchange with a key.
type address struct {
	exchange string // empty for a queue
	key      string // the routing key, or the queue's name
	declares bool   // a missing queue is declared
	// isTopic says that a message without a subscriber counts as sent, as JMS requires.
	isTopic bool
	// bySubject says that each message's subject is its routing key, as in RabbitMQ 3's /exchange/X.
	bySubject bool
}

func (a address) isQueue() bool { return a.exchange == "" }

// isTopic reports whether a terminus says that its plain name is a topic, as JMS does.
func isTopic(t *wire.Terminus) bool {
	return slices.Contains(t.Capabilities, "topic") || slices.Contains(t.Capabilities, "temporary-topic")
}

// parseAddress reads the address of a source, a target or a message.
func parseAddress(text string, isTopic bool) (address, error) {
	a, ok := splitAddress(text, isTopic)
	switch {
	case !ok || a.isQueue() && a.key == "":
		return a, raise(wire.InvalidField,
			"the address %.*q is not /queues/QUEUE, /exchanges/EXCHANGE, /exchanges/EXCHANGE/KEY or a plain name; the parts are percent-encoded",
			nameShown, text)
	case len(a.exchange) > nameMax || len(a.key) > nameMax:
		return a, raise(wire.InvalidField, "the names and the key in an address have at most %d bytes", nameMax)
	case a.exchange == access.DefaultExchange:
		return a, raise(wire.InvalidField, "the default exchange has no address; use /queues/QUEUE")
	}
	a.isTopic = isTopic && !a.isQueue()
	return a, nil
}

func splitAddress(text string, isTopic bool) (a address, ok bool) {
	path, hasForm := strings.CutPrefix(text, "/")
	switch {
	case !hasForm && isTopic:
		return address{exchange: topicExchange, key: text}, true
	case !hasForm:
		return address{key: text, declares: true}, true
	}
	form, rest, _ := strings.Cut(path, "/")
	first, second, hasSecond := strings.Cut(rest, "/")
	switch form {
	case "queues":
		name, err := url.PathUnescape(rest)
		return address{key: name}, err == nil && !hasSecond
	case "exchanges":
		name, err1 := url.PathUnescape(first)
		key, err2 := url.PathUnescape(second)
		return address{exchange: name, key: key}, err1 == nil && err2 == nil && name != "" && !strings.Contains(second, "/")
	case "queue":
		return address{key: unescapeSlash(rest), declares: true}, true
	case "amq":
		return address{key: unescapeSlash(second)}, first == "queue"
	case "topic":
		return address{exchange: topicExchange, key: unescapeSlash(rest)}, true
	case "exchange":
		return address{exchange: unescapeSlash(first), key: unescapeSlash(second), bySubject: !hasSecond}, true
	}
	return a, false
}

// unescapeSlash decodes a part of RabbitMQ 3's addresses, in which only a slash is encoded.
func unescapeSlash(part string) string { return strings.ReplaceAll(part, "%2F", "/") }

// queueAddress returns the address of a queue.
func queueAddress(name string) string { return "/queues/" + url.PathEscape(name) }
