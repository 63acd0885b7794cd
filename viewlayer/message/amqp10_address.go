package message

import (
	"bytes"
	"net/url"
	"strings"
)

// Address10 is what an address of AMQP 1.0 names: a queue, or an exchange with a key.
type Address10 struct {
	Exchange string // empty for a queue
	Key      string // the routing key, or the queue's name
	Declares bool   // a missing queue is declared
	// BySubject means that each message's subject is its routing key, as in RabbitMQ 3's /exchange/X.
	BySubject bool
}

// ParseAddress10 reads an address that begins with a slash, and reports whether it has a known
// form. It does not check the lengths of the names.
func ParseAddress10(text string) (a Address10, ok bool) {
	path, ok := strings.CutPrefix(text, "/")
	if !ok {
		return a, false
	}
	form, rest, _ := strings.Cut(path, "/")
	first, second, hasSecond := strings.Cut(rest, "/")
	switch form {
	case "queues":
		name, err := url.PathUnescape(rest)
		return Address10{Key: name}, err == nil && !hasSecond
	case "exchanges":
		name, err1 := url.PathUnescape(first)
		key, err2 := url.PathUnescape(second)
		return Address10{Exchange: name, Key: key}, err1 == nil && err2 == nil && name != "" && !strings.Contains(second, "/")
	case "queue":
		return Address10{Key: unescapeSlash(rest), Declares: true}, true
	case "amq":
		return Address10{Key: unescapeSlash(second)}, first == "queue"
	case "topic":
		return Address10{Exchange: TopicExchange, Key: unescapeSlash(rest)}, true
	case "exchange":
		return Address10{Exchange: unescapeSlash(first), Key: unescapeSlash(second), BySubject: !hasSecond}, true
	}
	return a, false
}

// unescapeSlash decodes a part of RabbitMQ 3's addresses, in which only a slash is encoded.
func unescapeSlash(part string) string { return strings.ReplaceAll(part, "%2F", "/") }

// replyAddress reads a reply-to that is an address of AMQP 1.0.
func replyAddress(replyTo []byte) (a Address10, ok bool) {
	if !bytes.HasPrefix(replyTo, []byte("/")) {
		return a, false
	}
	return ParseAddress10(string(replyTo))
}

// addressResponse turns a response topic that is an address of TopicExchange into the MQTT topic
// whose messages reach that address.
func (m *MQTT) addressResponse(a *Arena) {
	if to, ok := replyAddress(m.ResponseTopic); ok && to.Exchange == TopicExchange {
		if name := AppendSwapped(nil, []byte(to.Key)); IsMQTTTopic(name) {
			m.ResponseTopic = a.keep(name)
		}
	}
}
