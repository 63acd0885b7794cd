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
	shownBytesMax = 1 << 20
	readBytesMax  = 64 << 20
	propertiesMax = 128 << 10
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
	pg := &Page{left: int(p.Number("count", 1, countMax, count))}
	pg.bodyMax, pg.converter.PropertiesMax = int(p.Number("bytes", 0, shownBytesMax, 1024)), propertiesMax
	return pg
}

// Full reports whether the answer takes no further message.
func (pg *Page) Full() bool {
	return pg.left == 0 || pg.shown >= shownBytesMax || pg.read >= readBytesMax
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

// Beginning returns as much of a body or key as was asked for, and counts it. It cuts a text between
// two characters.
func (pg *Page) Beginning(b []byte) (text, encoding string) {
	n := min(pg.bodyMax, len(b))
	if utf8.Valid(b) {
		for n < len(b) && !utf8.RuneStart(b[n]) {
			n--
		}
		text, encoding = string(b[:n]), "string"
	} else {
		text, encoding = base64.StdEncoding.EncodeToString(b[:n]), "base64"
	}
	pg.shown += len(text)
	return text, encoding
}
