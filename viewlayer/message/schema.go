package message

import (
	"slices"
	"strings"
	"unicode"

	"github.com/polylog-broker/polylog/logstore/record"
)

// A stamp is the header in which Confluent's deserializers look for a record's schema. It is the
// last header of a record from AMQP or MQTT. A bit of ReservedHeader or MQTTHeader announces it,
// and consumers of those two protocols do not get it.
const (
	amqpStamped = 0x40
	mqttStamped = 0x80
)

var stampName = []byte("__value_schema_id")

// The headers of a message that was diverted because it violates its topic's schema.
const (
	HeaderSchemaError = "x-schema-error"
	HeaderSchemaTopic = "x-schema-topic"
)

// withoutStamp returns how many of the next count headers precede the stamp, or -1 if the last one
// is not a stamp.
func withoutStamp(it record.HeaderIter, count int) int {
	for range count {
		it.Next()
	}
	if count == 0 || string(it.Header().Key) != string(stampName) {
		return -1
	}
	return count - 1
}

// Diverted returns the message with the headers that say where it should have gone, and why it was
// diverted. The error is a *PropertiesError or a *TableError.
func (m Published) Diverted(from, reason string) (_ Published, err error) {
	var props Properties
	if err := props.Parse(m.Properties); err != nil {
		return m, err
	}
	var b TableBuilder
	for it := props.Headers.Fields(); props.Has(FlagHeaders) && it.Next(); {
		if name := string(it.Field().Name); name != HeaderSchemaError && name != HeaderSchemaTopic {
			b.Value(name, it.Field().Value)
		}
	}
	b.Text(HeaderSchemaError, plainText(reason))
	b.Text(HeaderSchemaTopic, plainText(from))
	if props.Headers, err = b.Table(); err != nil {
		return m, err
	}
	props.Flags |= FlagHeaders
	m.Properties, err = props.AppendTo(nil)
	m.Addressed = true // the routing key does not name the topic that gets the message
	return m, err
}

// Diverted is Published.Diverted for MQTT. The result is not retained.
func (m MQTT) Diverted(from, reason string) MQTT {
	m.User = append(slices.Clip(m.User),
		record.RecordHeader{Key: []byte(HeaderSchemaError), Value: []byte(plainText(reason))},
		record.RecordHeader{Key: []byte(HeaderSchemaTopic), Value: []byte(plainText(from))})
	m.Retain, m.Expires = false, false
	return m
}

// plainText makes a string that quotes a payload safe for every client.
func plainText(text string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsGraphic(r) {
			return '?'
		}
		return r
	}, text)
}
