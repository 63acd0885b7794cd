package rabbitmq

import (
	"cmp"
	"context"
	"encoding/base64"
	"math"
	"unicode/utf8"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// A get response ends at whichever limit is reached first. Its last message is never truncated.
const (
	gotMax      = 1000
	gotBytesMax = 4 << 20
)

// getting collects the messages of one get response.
type getting struct {
	left, truncate int64
	asBase64       bool

	messages  []object
	bytes     int
	converter message.Converter
	err       error
}

func (g *getting) isFull() bool { return g.left == 0 || g.bytes >= gotBytesMax || g.err != nil }

func (g *getting) add(d *queue.Delivery) {
	t := d.Queue.Topic()
	origin := d.Origin(message.Origin{Topic: t.Name, Retained: !t.IsQueue(), Counted: d.Queue.Counted()})
	var m message.Delivered
	var properties message.Properties
	if g.err = g.converter.ToAMQP(d.Record, d.Timestamp, origin, &m); g.err == nil {
		g.err = properties.Parse(m.Properties)
	}
	body := m.Body[:min(int64(len(m.Body)), g.truncate)]
	o := object{
		"payload_bytes": len(m.Body), "redelivered": d.Redelivered || d.Acquired > 0, "exchange": string(m.Exchange),
		"routing_key": string(m.RoutingKey), "properties": properties.Describe(),
	}
	if g.asBase64 || !utf8.Valid(body) {
		o["payload"], o["payload_encoding"] = base64.StdEncoding.EncodeToString(body), "base64"
	} else {
		o["payload"], o["payload_encoding"] = string(body), "string"
	}
	g.messages, g.left, g.bytes = append(g.messages, o), g.left-1, g.bytes+len(m.Body)+len(m.Properties)
}

func (c *call) getMessages(f *api.Fields) (any, error) {
	f.Required("count")
	g := &getting{left: min(f.Number("count", 0, math.MaxInt64, 0), gotMax), truncate: f.Number("truncate", 0, math.MaxInt64, math.MaxInt64)}
	encoding := f.Required("encoding")
	if g.asBase64 = encoding == "base64"; !g.asBase64 && encoding != "auto" {
		f.Refuse("encoding", "must be auto or base64")
	}
	var settle func(*queue.Holder, context.Context, []queue.Lease) error
	switch f.Required("ackmode") {
	case "ack_requeue_true", "reject_requeue_true":
	case "ack_requeue_false":
		settle = (*queue.Holder).Settle
	case "reject_requeue_false":
		settle = (*queue.Holder).Discard
	default:
		f.Refuse("ackmode", "must be ack_requeue_true, reject_requeue_true, ack_requeue_false or reject_requeue_false")
	}
	q, err := c.Queues.Find(c.Vhost, c.Path["queue"], "")
	if err := cmp.Or(f.Err, err); err != nil {
		return nil, err
	}
	if settle == nil {
		err = c.peek(q, g)
	} else if err = c.Principal.Allow(access.Take, access.Topic(q.Topic())); err == nil {
		err = c.take(q, g, settle)
	}
	return api.OrEmpty(g.messages), err
}

// peek implements a get that requeues. It changes nothing, so no delivery limit applies.
func (c *call) peek(q *queue.Queue, g *getting) error {
	err := q.Peek(c.Ctx, queue.Position{Partition: queue.AllPartitions}, func(d *queue.Delivery) bool {
		if !g.isFull() {
			g.add(d)
		}
		return !g.isFull()
	})
	if err != nil {
		return err
	}
	ready, err := q.Ready()
	for i, m := range g.messages {
		m["message_count"] = max(ready-int64(i+1), 0)
	}
	return cmp.Or(g.err, err)
}

// take implements a get that consumes. It settles all messages at the end, so that an error
// requeues all of them.
func (c *call) take(q *queue.Queue, g *getting, settle func(*queue.Holder, context.Context, []queue.Lease) error) error {
	h := c.Queues.NewHolder("http "+c.Request.RemoteAddr, func(*queue.Queue, *queue.Consumer) {})
	defer h.Close(context.WithoutCancel(c.Ctx), queue.Undelivered) // the sweep retries a failure
	var leases []queue.Lease
	for !g.isFull() {
		left, ok, err := q.Get(c.Ctx, h, false, func(d *queue.Delivery) {
			g.add(d)
			leases = append(leases, d.Lease)
		})
		if err != nil {
			return err
		}
		if !ok {
			break
		}
		g.messages[len(g.messages)-1]["message_count"] = left
	}
	if err := cmp.Or(g.err, c.Ctx.Err()); err != nil || len(leases) == 0 {
		return err
	}
	if err := settle(h, c.Ctx, leases); err != nil {
		return err
	}
	c.LogChange("took messages from the queue", q.Topic().Name)
	return nil
}
