package polylog

import (
	"encoding/base64"
	"maps"
	"slices"
	"unicode/utf8"

	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// These constants limit a response's memory, and the time for which a peek blocks deliveries.
const (
	countMax      = 1000
	shownBytesMax = 1 << 20
	readBytesMax  = 64 << 20
	propertiesMax = 128 << 10

	headersMax     = 256 // limit for Kafka headers and for MQTT user properties
	headerBytesMax = 4 << 10
)

// Message is a stored message as an AMQP consumer would get it.
type Message struct {
	Partition    int32          `json:"partition"`
	Offset       int64          `json:"offset"`
	Time         int64          `json:"time_ms"`
	Exchange     string         `json:"exchange"`
	RoutingKey   string         `json:"routing_key"`
	Properties   map[string]any `json:"properties"`
	Body         string         `json:"body"`
	BodyEncoding string         `json:"body_encoding"` // "string" or "base64"
	BodyBytes    int            `json:"body_bytes"`    // size of the whole body
	// BinaryHeaders names the headers that are arrays of bytes. Their values in Properties are in
	// base64.
	BinaryHeaders []string `json:"binary_headers,omitempty"`
}

// messagePage formats the messages of one response, and tracks when the response is full.
type messagePage struct {
	left, bodyMax int
	shown, read   int // in bytes
	converter     message.Converter
}

// readPage reads the parameters count and bytes.
func readPage(p *httpcall.Parameters, count int64) *messagePage {
	return newPage(readCount(p, count), readBytes(p, 1024))
}

// readCount reads the parameter that says how many messages are shown.
func readCount(p *httpcall.Parameters, absent int64) int {
	return int(p.Number("count", 1, countMax, absent))
}

// readBytes reads the parameter that says how much of a body is shown.
func readBytes(p *httpcall.Parameters, absent int64) int {
	return int(p.Number("bytes", 0, shownBytesMax, absent))
}

// newPage returns a page with limits on the number of messages and on the bytes shown of each body.
func newPage(count, bodyMax int) *messagePage {
	return &messagePage{left: count, bodyMax: bodyMax, converter: message.Converter{PropertiesMax: propertiesMax}}
}

// Shown returns the bytes of the bodies and properties that the page has described.
func (pg *messagePage) Shown() int { return pg.shown }

// Full reports whether the response has reached its limit.
func (pg *messagePage) Full() bool {
	return pg.left == 0 || pg.shown >= shownBytesMax || pg.read >= readBytesMax
}

// Describe returns a copy of a record for the response, and counts it against the limits.
func (pg *messagePage) Describe(rec record.Record, timestamp int64, origin message.Origin) (Message, error) {
	var m message.Delivered
	var properties message.Properties
	err := pg.converter.ToAMQP(rec, timestamp, origin, &m)
	if err == nil {
		err = properties.Parse(m.Properties)
	}
	body, encoding := pg.beginning(m.Body)
	pg.left--
	pg.shown += len(m.Properties)
	pg.read += len(m.Body)
	return Message{
		Partition: origin.Partition, Offset: origin.Offset, Time: timestamp,
		Exchange: string(m.Exchange), RoutingKey: string(m.RoutingKey), Properties: properties.Describe(),
		Body: body, BodyEncoding: encoding, BodyBytes: len(m.Body), BinaryHeaders: binaryNames(properties.Headers),
	}, err
}

// binaryNames returns the names of a table's byte array fields. If a name is repeated, its last
// field counts.
func binaryNames(t message.Table) []string {
	names := map[string]bool{}
	for it := t.Fields(); it.Next(); {
		if f := it.Field(); f.Value.Type() == message.TypeBytes {
			names[string(f.Name)] = true
		} else {
			delete(names, string(f.Name))
		}
	}
	return slices.Sorted(maps.Keys(names))
}

// beginning returns the requested prefix of a body or key, and counts it against the limits.
func (pg *messagePage) beginning(b []byte) (text, encoding string) {
	text, encoding = beginning(b, pg.bodyMax)
	pg.shown += len(text)
	return text, encoding
}

// beginning returns up to n bytes as a string, or in base64 if they are not UTF-8. It never splits
// a character.
func beginning(b []byte, n int) (text, encoding string) {
	n = min(n, len(b))
	if !utf8.Valid(b) {
		return base64.StdEncoding.EncodeToString(b[:n]), "base64"
	}
	for n < len(b) && !utf8.RuneStart(b[n]) {
		n--
	}
	return string(b[:n]), "string"
}

// describeMQTT returns copies of an MQTT message's flags and properties, without topic and payload.
func describeMQTT(m *message.MQTT) map[string]any {
	user := []map[string]string{}
	for _, h := range m.User[:min(len(m.User), headersMax)] {
		name, _ := beginning(h.Key, headerBytesMax) // MQTT's properties are UTF-8
		value, _ := beginning(h.Value, headerBytesMax)
		user = append(user, map[string]string{"name": name, "value": value})
	}
	o := map[string]any{"qos": int(m.QoS), "retain": m.Retain, "user_properties": user}
	if m.ContentType != nil {
		o["content_type"] = string(m.ContentType)
	}
	if m.ResponseTopic != nil {
		o["response_topic"] = string(m.ResponseTopic)
	}
	if m.CorrelationData != nil {
		o["correlation_data"], o["correlation_data_encoding"] = beginning(m.CorrelationData, headerBytesMax)
	}
	if m.Expires {
		o["expiry_seconds"] = int64(m.Expiry)
	}
	return o
}
