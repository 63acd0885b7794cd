package outboxamqp

import (
	"strconv"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/outbox"
)

// publishing maps a message as Polylog maps a Kafka record, so that a consumer gets the same from
// either sender.
func publishing(m *outbox.Message) amqp.Publishing {
	p := amqp.Publishing{MessageId: m.ID, DeliveryMode: amqp.Persistent, Body: m.Body}
	if m.Key != "" || len(m.Headers) > 0 {
		p.Headers = make(amqp.Table, len(m.Headers)+1)
	}
	if m.Key != "" {
		p.Headers["x-record-key"] = m.Key
	}
	for name, value := range m.Headers {
		if field := property(&p, name); field != nil && len(value) <= 255 {
			*field = value
		} else {
			p.Headers[name] = value
		}
	}
	if priority, err := strconv.ParseUint(m.Headers["x-priority"], 10, 8); err == nil {
		p.Priority = uint8(priority)
	}
	if ttl, err := strconv.ParseUint(m.Headers["x-message-ttl"], 10, 64); err == nil {
		p.Expiration = strconv.FormatUint(ttl, 10)
	}
	return p
}

func property(p *amqp.Publishing, name string) *string {
	switch name {
	case "content-type":
		return &p.ContentType
	case "content-encoding":
		return &p.ContentEncoding
	case "correlation-id":
		return &p.CorrelationId
	case "reply-to":
		return &p.ReplyTo
	case "type":
		return &p.Type
	case "app-id":
		return &p.AppId
	}
	return nil
}

// headerSize returns an upper bound on the size of a message's content header frame.
func headerSize(m *outbox.Message) int {
	const fixed, perField = 96, 6 // framing, flags, the key's field, priority and expiration; lengths and a type
	size := fixed + len(m.ID) + len(m.Key)
	for name, value := range m.Headers {
		size += perField + len(name) + len(value)
	}
	return size
}
