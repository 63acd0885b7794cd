package message

import (
	"bytes"

	"github.com/polylog-broker/polylog/logstore/record"
)

// A CloudEvent in binary mode has a header for each attribute, behind a prefix that depends on the
// protocol. A message that crosses protocols keeps its headers, and gets each attribute again under
// the prefixes that the other side's libraries look for.

const (
	kafkaEventPrefix = "ce_"
	eventVersion     = "specversion" // the attribute that makes a message a CloudEvent
)

// amqpEventPrefixes are those of the binding for RabbitMQ and of the one for AMQP.
var amqpEventPrefixes = [...]string{"ce-", "cloudEvents_"}

// attributeOf returns the attribute that a header with a prefix stands for, or nil.
func attributeOf(name []byte, prefix string) []byte {
	if len(name) <= len(prefix) || string(name[:len(prefix)]) != prefix {
		return nil
	}
	return name[len(prefix):]
}

// event is what the headers table of a published message says about CloudEvents.
type event struct {
	prefix   string // the prefix of the last entry with the version; empty if the message is not a CloudEvent
	forKafka bool   // the table has the attributes under Kafka's prefix already
}

func (e *event) note(name []byte) {
	switch string(name) {
	case kafkaEventPrefix + eventVersion:
		e.forKafka = true
	case "ce-" + eventVersion:
		e.prefix = "ce-"
	case "cloudEvents_" + eventVersion:
		e.prefix = "cloudEvents_"
	case "cloudEvents:" + eventVersion: // the older form of the binding for AMQP
		e.prefix = "cloudEvents:"
	}
}

// appendKafkaAttribute adds a header under Kafka's name if an entry is an attribute of a
// CloudEvent, and reports whether it did.
func (c *Converter) appendKafkaAttribute(name, text []byte) bool {
	if c.event.prefix == "" || c.event.forKafka || text == nil {
		return false
	}
	attribute := attributeOf(name, c.event.prefix)
	if attribute == nil {
		return false
	}
	start := len(c.text)
	c.text = append(append(c.text, kafkaEventPrefix...), attribute...)
	c.headers = append(c.headers, record.RecordHeader{Key: c.text[start:len(c.text):len(c.text)], Value: text})
	return true
}

// isKafkaAttribute reports whether appendKafkaAttribute can have made a header of an entry.
func isKafkaAttribute(h record.RecordHeader, name, text []byte) bool {
	attribute := attributeOf(h.Key, kafkaEventPrefix)
	return attribute != nil && bytes.HasSuffix(name, attribute) && h.Value != nil && bytes.Equal(h.Value, text)
}

// appendEventAttributes appends the attributes of a CloudEvent from Kafka under AMQP's prefixes.
func (c *Converter) appendEventAttributes() {
	f := &c.foreign
	if !f.hasEvent(kafkaEventPrefix) {
		return
	}
	for _, prefix := range amqpEventPrefixes {
		if f.hasEvent(prefix) {
			continue
		}
		for i := range f.headers {
			h := &f.headers[i]
			attribute := attributeOf(h.name, kafkaEventPrefix)
			if attribute == nil || h.repeats || len(prefix)+len(attribute) > FieldNameMax {
				continue
			}
			mark := len(c.out)
			c.out = append(append(append(c.out, byte(len(prefix)+len(attribute))), prefix...), attribute...)
			c.out = appendForeign(c.out, f.lastValue(h))
			c.keepEntry(mark, h.name)
		}
	}
}

// hasEvent reports whether the record has the version of a CloudEvent under a prefix.
func (f *foreign) hasEvent(prefix string) bool {
	for i := range f.headers {
		if string(attributeOf(f.headers[i].name, prefix)) == eventVersion {
			return true
		}
	}
	return false
}
