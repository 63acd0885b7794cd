package queueapi

import (
	"cmp"
	"context"
	"encoding/base64"
	"unicode/utf8"

	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// These limits bound the memory of an answer, and the time for which a peek holds up deliveries.
const (
	countMax      = 1000
	shownBytesMax = 1 << 20
	readBytesMax  = 64 << 20
	propertiesMax = 128 << 10
)

// Peeked is the answer to peek.
type Peeked struct {
	Messages []Message `json:"messages"`
	More     bool      `json:"more"` // further messages are ready
}

// Message is a ready message as an AMQP consumer would get it.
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

func peek(p *parameters) action {
	from := p.position()
	pg := page{count: int(p.number("count", 1, countMax, 10)), bodyMax: int(p.number("bytes", 0, shownBytesMax, 1024))}
	pg.Messages, pg.converter.PropertiesMax = []Message{}, propertiesMax
	return func(ctx context.Context, q *queue.Queue) (any, error) {
		err := q.Peek(ctx, from, pg.add)
		return pg.Peeked, cmp.Or(err, pg.err)
	}
}

// page collects the messages of one answer.
type page struct {
	Peeked
	count, bodyMax int
	shown, read    int // bytes
	converter      message.Converter
	err            error
}

func (pg *page) add(d *queue.Delivery) (goOn bool) {
	if pg.More = len(pg.Messages) == pg.count || pg.shown >= shownBytesMax || pg.read >= readBytesMax; pg.More {
		return false
	}
	var m message.Delivered
	var properties message.Properties
	origin := message.Origin{
		Topic: d.Queue.Topic().Name, Partition: d.Partition, Offset: d.Offset,
		Counted: d.Queue.Counted(), Acquired: d.Acquired, Failed: d.Failed,
	}
	if pg.err = pg.converter.ToAMQP(d.Record, d.Timestamp, origin, &m); pg.err == nil {
		pg.err = properties.Parse(m.Properties)
	}
	body, encoding := beginningOf(m.Body, pg.bodyMax)
	pg.Messages = append(pg.Messages, Message{
		Partition: d.Partition, Offset: d.Offset, Time: d.Timestamp,
		Exchange: string(m.Exchange), RoutingKey: string(m.RoutingKey), Properties: properties.Describe(),
		Body: body, BodyEncoding: encoding, BodyBytes: len(m.Body),
	})
	pg.shown += len(body) + len(m.Properties)
	pg.read += len(m.Body)
	return pg.err == nil
}

// beginningOf returns up to n bytes of a body. It cuts a text between two characters.
func beginningOf(body []byte, n int) (text, encoding string) {
	if n = min(n, len(body)); !utf8.Valid(body) {
		return base64.StdEncoding.EncodeToString(body[:n]), "base64"
	}
	for n < len(body) && !utf8.RuneStart(body[n]) {
		n--
	}
	return string(body[:n]), "string"
}
