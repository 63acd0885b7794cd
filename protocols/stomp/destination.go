package stomp

import (
	"bytes"
	"strings"

	"github.com/polylog-broker/polylog/protocols/stomp/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// These are the prefixes of RabbitMQ's destinations.
const (
	queuePrefix    = "/queue/"
	amqQueuePrefix = "/amq/queue/"
	topicPrefix    = "/topic/"
	exchangePrefix = "/exchange/"
	tempPrefix     = "/temp-queue/"
	replyPrefix    = "/reply-queue/"
)

var prefixes = []string{topicPrefix, queuePrefix, exchangePrefix, amqQueuePrefix, replyPrefix, tempPrefix}

// nameMax bounds an exchange's name and a routing key, which are short strings of AMQP.
const nameMax = 255

type destination struct {
	text     string // as the client wrote it
	prefix   string
	exchange string // empty for a queue
	key      string // the routing key, or the queue's name
	// hasSlashes says that the key was written with slashes, which RabbitMQ refuses. Spring's own
	// broker allows them.
	hasSlashes bool
}

func prefixOf(text []byte) string {
	for _, p := range prefixes {
		if len(text) >= len(p) && string(text[:len(p)]) == p {
			return p
		}
	}
	return ""
}

func destinationOf(f *wire.Frame) (d destination, err error) {
	text, found := f.Get("destination")
	if !found {
		return d, refuse(missingDestination, "%s must include a 'destination' header", f.Command)
	}
	d.text, d.prefix = string(text), prefixOf(text)
	rest := d.text[len(d.prefix):]
	switch d.prefix {
	case "":
		if strings.HasPrefix(strings.TrimSpace(rest), "/") {
			return d, refuse(unknownDestination, "'%.255s' is not a valid destination; it must begin with one of %s", text, strings.Join(prefixes, ", "))
		}
		d.prefix = queuePrefix
	case topicPrefix:
		d.exchange = message.TopicExchange
	case exchangePrefix:
		d.exchange, rest, _ = strings.Cut(rest, "/")
		d.exchange = unescape(d.exchange)
	}
	d.key = rest
	if d.prefix != replyPrefix { // a reply-to is passed on as it is
		d.key, d.hasSlashes = unescape(rest), strings.Contains(rest, "/")
	}
	switch {
	case d.prefix == tempPrefix, d.prefix == replyPrefix && f.Command != wire.Send:
		return d, refuse(invalidDestination, "'%.255s' is not a valid destination for %s", text, f.Command)
	case d.exchange == "" && (d.key == "" || d.prefix == exchangePrefix), d.key == "" && d.prefix == topicPrefix:
		return d, refuse(invalidDestination, "'%.255s' has no name", text)
	case len(d.exchange) > nameMax || len(d.key) > nameMax:
		return d, refuse(invalidDestination, "'%.80s...' has a name of more than %d bytes", text, nameMax)
	}
	return d, nil
}

// unescape decodes only the escape of a slash, as RabbitMQ does.
func unescape(name string) string { return strings.ReplaceAll(name, "%2F", "/") }

func appendDestination(b, exchange, key []byte, withSlashes bool) []byte {
	switch {
	case len(exchange) == 0:
		b = append(b, queuePrefix...)
	case string(exchange) == message.TopicExchange:
		b = append(b, topicPrefix...)
	default:
		b = appendEscaped(append(b, exchangePrefix...), exchange, false)
		if len(key) > 0 {
			b = append(b, '/')
		}
	}
	return appendEscaped(b, key, withSlashes)
}

// appendEscaped escapes the bytes that RabbitMQ escapes.
func appendEscaped(b, name []byte, withSlashes bool) []byte {
	const hex = "0123456789ABCDEF"
	for _, c := range name {
		if c < ' ' || c > 127 || c == '%' || c == '/' && !withSlashes {
			b = append(b, '%', hex[c>>4], hex[c&15])
		} else {
			b = append(b, c)
		}
	}
	return b
}

// appendReplyTo appends the destination at which the sender of a message waits for the answer.
func appendReplyTo(b, replyTo []byte) []byte {
	if prefixOf(replyTo) == "" {
		b = append(b, replyPrefix...)
	}
	return append(b, replyTo...)
}

// withoutReplyPrefix undoes appendReplyTo, for a client that passes a request on.
func withoutReplyPrefix(replyTo []byte) []byte { return bytes.TrimPrefix(replyTo, []byte(replyPrefix)) }
