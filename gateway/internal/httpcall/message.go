package httpcall

import (
	"encoding/base64"
	"unicode/utf8"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// These limits bound the memory of an answer, and the time for which a peek holds up deliveries.
const (
	countMax      = 1000
	ShownBytesMax = 1 << 20
	readBytesMax  = 64 << 20
	propertiesMax = 128 << 10

	HeadersMax     = 256 // of Kafka's headers, and of MQTT's user properties
	HeaderBytesMax = 4 << 10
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
	BodyBytes    int            `json:"body_bytes"`    // of the whole body
}

// Page describes the messages of one answer, and says when there are enough.
type Page struct {
	left, bodyMax int
	shown, read   int // bytes
	converter     message.Converter
}

// Page reads the parameters count and bytes.
func (p *Parameters) Page(count int64) *Page {
	return NewPage(p.Count(count), p.Bytes(1024))
}

// Count reads the parameter that says how many messages are shown.
func (p *Parameters) Count(absent int64) int { return int(p.Number("count", 1, countMax, absent)) }

// Bytes reads the parameter that says how much of a body is shown.
func (p *Parameters) Bytes(absent int64) int { return int(p.Number("bytes", 0, ShownBytesMax, absent)) }

// NewPage returns a page for so many messages, with so many bytes of each body.
func NewPage(count, bodyMax int) *Page {
	return &Page{left: count, bodyMax: bodyMax, converter: message.Converter{PropertiesMax: propertiesMax}}
}

// Shown returns the bytes of the bodies and properties that the page has described.
func (pg *Page) Shown() int { return pg.shown }

// Full reports whether the answer takes no further message.
func (pg *Page) Full() bool {
	return pg.left == 0 || pg.shown >= ShownBytesMax || pg.read >= readBytesMax
}

// Describe returns a copy of a record for the answer, and counts it.
func (pg *Page) Describe(rec record.Record, timestamp int64, origin message.Origin) (Message, error) {
	var m message.Delivered
	var properties message.Properties
	err := pg.converter.ToAMQP(rec, timestamp, origin, &m)
	if err == nil {
		err = properties.Parse(m.Properties)
	}
	body, encoding := pg.Beginning(m.Body)
	pg.left--
	pg.shown += len(m.Properties)
	pg.read += len(m.Body)
	return Message{
		Partition: origin.Partition, Offset: origin.Offset, Time: timestamp,
		Exchange: string(m.Exchange), RoutingKey: string(m.RoutingKey), Properties: properties.Describe(),
		Body: body, BodyEncoding: encoding, BodyBytes: len(m.Body),
	}, err
}

// Beginning returns as much of a body or key as was asked for, and counts it.
func (pg *Page) Beginning(b []byte) (text, encoding string) {
	text, encoding = Beginning(b, pg.bodyMax)
	pg.shown += len(text)
	return text, encoding
}

// Beginning returns up to n bytes as a text, or in base64 if they are no UTF-8. It cuts a text
// between two characters.
func Beginning(b []byte, n int) (text, encoding string) {
	if n = min(n, len(b)); !utf8.Valid(b) {
		return base64.StdEncoding.EncodeToString(b[:n]), "base64"
	}
	for n < len(b) && !utf8.RuneStart(b[n]) {
		n--
	}
	return string(b[:n]), "string"
}

// DescribeMQTT returns copies of an MQTT message's flags and properties, without topic and payload.
func DescribeMQTT(m *message.MQTT) map[string]any {
	user := []map[string]string{}
	for _, h := range m.User[:min(len(m.User), HeadersMax)] {
		name, _ := Beginning(h.Key, HeaderBytesMax) // MQTT's properties are UTF-8
		value, _ := Beginning(h.Value, HeaderBytesMax)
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
		o["correlation_data"], o["correlation_data_encoding"] = Beginning(m.CorrelationData, HeaderBytesMax)
	}
	if m.Expires {
		o["expiry_seconds"] = int64(m.Expiry)
	}
	return o
}
