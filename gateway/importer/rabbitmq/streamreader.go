package rabbitmq

import (
	"context"
	"time"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	wire10 "github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
)

// streamReader reads a stream over a connection of its own.
type streamReader interface {
	// read returns messages with their offsets. If there are none, isQuiet says whether the source has
	// shown that it is alive.
	read(maxBytes int) (d deliveries, isQuiet bool, err error)
	// stored lets the source send further messages.
	stored(d *deliveries) error
	close()
}

// readStream reads from "last", or else from an offset. RabbitMQ stores a stream's messages in the
// form of AMQP 1.0, so that protocol shows all that they have.
func (r *RabbitMQ) readStream(ctx context.Context, q *rabbitQueue, from int64, last bool) (streamReader, error) {
	if r.ReadBy == ReadBy091 || r.ReadBy == ReadByBoth && r.source.Product == polylog {
		return r.readStream091(ctx, q, from, last)
	}
	const name = "rabbitmq:stream-offset-spec"
	filter, mark := amqptype.Begin(nil)
	filter = amqptype.AppendSymbol(append(amqptype.AppendSymbol(filter, name), 0), name) // 0 begins a descriptor
	if last {
		filter = amqptype.AppendString(filter, "last")
	} else {
		filter = amqptype.AppendUlong(filter, uint64(from))
	}
	c, err := r.dial10(ctx, q.vhost)
	if err != nil {
		return nil, err
	}
	if err := c.attach(q.name, amqptype.MustParse(amqptype.EndMap(filter, mark))); err != nil {
		c.drop()
		return nil, err
	}
	return &streamReader10{c: c, q: q}, nil
}

type streamReader10 struct {
	c         *amqp10Conn
	q         *rabbitQueue
	converter message.AMQP10
	hasFailed bool
}

func (s *streamReader10) read(maxBytes int) (d deliveries, isQuiet bool, err error) {
	// An idle stream is polled several times per call, so that a new message arrives soon.
	for began := time.Now(); time.Since(began) < idleTime; time.Sleep(pollTime) {
		d, err = s.readOnce(maxBytes)
		s.hasFailed = err != nil
		if err != nil || len(d.messages) > 0 || d.refused != nil {
			return d, false, err
		}
	}
	return d, true, nil
}

func (s *streamReader10) readOnce(maxBytes int) (d deliveries, err error) {
	d.hasSections = true
	if s.c.credit <= 0 {
		err = s.c.grant(min(maxBytes, prefetch))
	}
	for maxBytes > 0 && err == nil {
		id, payload, err := s.c.receive()
		if payload == nil {
			return d, err
		}
		m, err := imported(&s.converter, payload, sight(payload, false).isPlain, s.q)
		if err == nil && m.Offset < 0 {
			err = importer.Permanentf("a message lacks the annotation %s", streamOffset)
		}
		d.refused = err
		if err != nil {
			return d, nil
		}
		d.messages, d.ids, maxBytes = append(d.messages, m), append(d.ids, id), maxBytes-len(payload)
	}
	return d, err
}

func (s *streamReader10) stored(d *deliveries) error { return s.c.settle(d.ids, wire10.Accepted) }

func (s *streamReader10) close() {
	if s.hasFailed {
		s.c.drop()
	} else {
		s.c.close()
	}
}

type streamReader091 struct {
	c         *amqpChannel
	name      string
	alive     liveness
	hasFailed bool
}

func (r *RabbitMQ) readStream091(ctx context.Context, q *rabbitQueue, from int64, last bool) (streamReader, error) {
	c, err := r.dial(ctx, q.vhost)
	if err != nil {
		return nil, err
	}
	return newStreamReader091(c, q, from, last)
}

func newStreamReader091(c *amqpChannel, q *rabbitQueue, from int64, last bool) (streamReader, error) {
	var b message.TableBuilder
	if last {
		b.Text(streamOffset, "last")
	} else {
		b.Int64(streamOffset, from)
	}
	arguments, _ := b.Table() // the table is well formed
	if err := c.consume(q.name, prefetch, arguments); err != nil {
		c.Drop()
		return nil, err
	}
	return &streamReader091{c: c, name: q.name}, nil
}

func (s *streamReader091) read(maxBytes int) (d deliveries, isQuiet bool, err error) {
	if d, err = s.c.collect(maxBytes); err == nil {
		err = s.alive.check(s.c, s.name, &d)
	}
	for i := 0; i < len(d.messages) && err == nil; i++ {
		err = takeOffset(&d.messages[i])
	}
	s.hasFailed = err != nil
	return d, len(d.messages) == 0 && d.length != nil, err
}

// stored acknowledges the messages. In a stream that deletes nothing, and only grants credit.
func (s *streamReader091) stored(d *deliveries) error {
	return s.c.send(&wire.BasicAck{DeliveryTag: d.tags[len(d.tags)-1], Multiple: true})
}

func (s *streamReader091) close() {
	if !s.hasFailed {
		_ = s.c.close() // the stream is only read
	}
	s.c.Drop()
}
