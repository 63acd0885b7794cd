package message

import (
	"bytes"
	"math"
	"unicode"
	"unicode/utf8"
)

const (
	// TopicExchange is the exchange that joins AMQP and MQTT.
	TopicExchange = "amq.topic"
	// OtherTopic stores the MQTT topics whose first level cannot name a topic of the log, or names
	// one that does not exist and that the publisher may not create.
	OtherTopic = "mqtt.other"
	// BridgeTopic stores the messages to TopicExchange that MQTT sessions subscribe to. In the topic
	// of their first level they would also reach the consumers of a queue that is not bound.
	BridgeTopic = "mqtt.from-amqp"
)

var otherTopicName = []byte(OtherTopic)

// HoldsAnyLevel reports whether a topic of the log can hold messages of every MQTT topic, so that
// all filters must read it.
func HoldsAnyLevel(topic string) bool { return topic == BridgeTopic || topic == OtherTopic }

// HomeOf returns the name of the log's topic that stores an MQTT topic: its first level, or
// OtherTopic if that level is empty, too long, or begins like a name that the broker reserves.
func HomeOf(mqttTopic []byte) []byte {
	level := mqttTopic
	if i := bytes.IndexByte(level, '/'); i >= 0 {
		level = level[:i]
	}
	if len(level) == 0 || len(level) > shortStringMax || level[0] == '$' ||
		bytes.HasPrefix(level, []byte("__")) || bytes.HasPrefix(level, []byte("amq.")) {
		return otherTopicName
	}
	return level
}

// AppendSwapped appends a name with '/' and '.' swapped. This turns an MQTT topic into a routing
// key, and back.
func AppendSwapped(dst, name []byte) []byte {
	for _, c := range name {
		switch c {
		case '/':
			c = '.'
		case '.':
			c = '/'
		}
		dst = append(dst, c)
	}
	return dst
}

// IsMQTTTopic reports whether every MQTT client accepts a name as the topic of a message.
func IsMQTTTopic(name []byte) bool {
	return len(name) > 0 && bytes.IndexByte(name, '+') < 0 && bytes.IndexByte(name, '#') < 0 &&
		isMQTTText(name)
}

// isMQTTText reports whether every MQTT client accepts a string. A client may disconnect when it
// gets a control character or a noncharacter (MQTT 5, 1.5.4), and libmosquitto does.
func isMQTTText(text []byte) bool {
	for i, c := range text {
		if c < ' ' || c > '~' {
			return isMQTTString(text) && !bytes.ContainsFunc(text[i:], func(r rune) bool {
				return unicode.IsControl(r) || unicode.Is(unicode.Noncharacter_Code_Point, r)
			})
		}
	}
	return len(text) <= math.MaxUint16
}

// isMQTTString reports whether a packet may carry a string.
func isMQTTString(text []byte) bool {
	return len(text) <= math.MaxUint16 && utf8.Valid(text) && bytes.IndexByte(text, 0) < 0
}
