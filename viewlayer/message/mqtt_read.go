package message

import (
	"bytes"
	"math"
	"math/bits"
	"slices"

	"github.com/polylog-broker/polylog/logstore/record"
)

// ConstantBytes is the size from which a payload of ToMQTT is allocated separately. Such a payload
// never changes, so connections can hold it instead of a copy.
const ConstantBytes = 32 << 10

// Arena is the memory of the messages that ToMQTT makes. They stay valid until Reset, however many
// are added. The zero value is ready.
type Arena struct {
	bytes    []byte
	user     []record.RecordHeader
	constant int // bytes in separately allocated payloads
}

// Reset empties the arena and reserves about this many bytes.
func (a *Arena) Reset(capacity int) {
	a.bytes, a.user, a.constant = slices.Grow(a.bytes[:0], capacity), a.user[:0], 0
}

// Size returns the bytes in use.
func (a *Arena) Size() int {
	const headerSize = 48 // two slices
	return len(a.bytes) + a.constant + headerSize*len(a.user)
}

// keep returns a copy of b, which is never nil.
func (a *Arena) keep(b []byte) []byte {
	if len(b) == 0 {
		return noFields[:0]
	}
	if len(b) >= ConstantBytes {
		a.constant += len(b)
		return bytes.Clone(b)
	}
	a.bytes = append(a.bytes, b...)
	return slices.Clip(a.bytes[len(a.bytes)-len(b):])
}

// ToMQTT converts a record of the named log topic to the message m that an MQTT subscriber gets. It
// reports false for a copy of a message that subscribers get elsewhere: a requeued record, or one
// that TopicExchange routed to a queue.
func (c *Converter) ToMQTT(rec record.Record, topic string, a *Arena, m *MQTT) bool {
	*m = MQTT{QoS: 2} // the subscription decides the QoS of other protocols' messages
	e := judge(&rec, c.spaceFor(&rec), nil, nil)
	if e.moved {
		return false
	}
	key, userOnly, isText := rec.Key, 0, isMQTTText
	if h := &e.mqtt; e.source == fromMQTT {
		m.QoS, m.UTF8, userOnly, isText = h.qos, h.utf8, e.userProperties(), isMQTTString
	}
	if h := &e.mqtt; e.source == fromMQTT && !e.copied {
		m.Retain, m.Publisher, m.Routed, m.Expires, m.Expiry = h.retain, h.publisher, h.routed, h.expires, h.expiry
	} else if ms, ok := e.expiration(&rec); ok {
		m.Expires, m.Expiry = true, uint32((ms+999)/1000)
	}
	if e.source == fromAMQP && !e.copied {
		if string(e.amqp.exchange) == TopicExchange {
			c.key = AppendSwapped(c.key[:0], e.amqp.routingKey)
			if m.Topic = c.key; topic != BridgeTopic || !IsMQTTTopic(m.Topic) {
				return false
			}
		} else if len(e.amqp.exchange) > 0 && bytes.Equal(key, e.amqp.routingKey) {
			key = nil // the routing key of another exchange is not part of an MQTT topic
		}
	}
	if topic == OtherTopic && e.source == fromMQTT && !e.copied && IsMQTTTopic(key) {
		m.Topic = key
	}
	if m.Topic == nil {
		m.Topic = c.mqttTopic(topic, key)
	}
	m.Topic, m.Payload = a.keep(m.Topic), a.keep(rec.Value)
	m.readHeaders(e.plain, e.count, userOnly, isText, a)
	if e.source != fromMQTT && e.source != fromAMQP {
		m.addressFramework(&c.foreign, e.plain, a)
	}
	if e.source != fromMQTT {
		m.addressResponse(a)
	}
	return true
}

// userProperties returns how many headers of an MQTT message precede its other properties. It is 0
// if a Kafka program has added headers behind those, which are then known by their names alone.
func (e *envelope) userProperties() int {
	n, it := e.count-bits.OnesCount8(e.mqtt.named), e.plain
	if e.mqtt.named == 0 {
		return n
	}
	for range n {
		it.Next()
	}
	for i, name := range mqttNames {
		if e.mqtt.named&(1<<i) != 0 && (!it.Next() || !bytes.Equal(it.Header().Key, name)) {
			return 0
		}
	}
	return n
}

// readHeaders makes properties of at most count headers. The first userOnly of them can only be
// user properties.
func (m *MQTT) readHeaders(headers record.HeaderIter, count, userOnly int, isText func([]byte) bool, a *Arena) {
	start := len(a.user)
	for i := 0; i < count && headers.Next(); i++ {
		h := headers.Header()
		if i >= userOnly && m.CorrelationData == nil && string(h.Key) == headerCorrelationID &&
			len(h.Value) > binaryIDMax && len(h.Value) <= math.MaxUint16 {
			m.CorrelationData = a.keep(h.Value) // an id of AMQP 1.0 that no property can hold
		}
		if property := m.propertyFor(h, isText); property != nil && i >= userOnly {
			*property = a.keep(h.Value)
		} else if (i < userOnly || string(h.Key) != SectionsHeader) && isText(h.Key) && isText(h.Value) {
			a.user = append(a.user, record.RecordHeader{Key: a.keep(h.Key), Value: a.keep(h.Value)})
		}
	}
	m.User = slices.Clip(a.user[start:])
}

// mqttTopic returns the key if it is an MQTT topic that belongs in this topic of the log, else
// "topic/key" if that is an MQTT topic, else the topic's name.
func (c *Converter) mqttTopic(topic string, key []byte) []byte {
	legal := IsMQTTTopic(key)
	if legal && string(HomeOf(key)) == topic {
		return key
	}
	c.key = append(c.key[:0], topic...)
	if legal && len(topic)+1+len(key) <= math.MaxUint16 {
		c.key = append(append(c.key, '/'), key...)
	}
	return c.key
}

// propertyFor returns the property that a header can become, or nil.
func (m *MQTT) propertyFor(h record.RecordHeader, isText func([]byte) bool) *[]byte {
	switch name, v := string(h.Key), h.Value; {
	case v == nil:
	case name == "content-type" && isText(v):
		return &m.ContentType
	case name == "reply-to" && IsMQTTTopic(v):
		return &m.ResponseTopic
	case name == "correlation-id" && len(v) <= math.MaxUint16:
		return &m.CorrelationData
	}
	return nil
}
