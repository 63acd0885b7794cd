package queueapi

import (
	"cmp"
	"context"

	"github.com/polylog-broker/polylog/gateway/internal/httpcall"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// Peeked is the answer to peek.
type Peeked struct {
	Messages []Message `json:"messages"`
	More     bool      `json:"more"` // further messages are ready
}

// Message is a ready message as an AMQP consumer would get it.
type Message httpcall.Message

func peek(p *httpcall.Parameters) action {
	from, page := position(p), p.Page(10)
	return func(ctx context.Context, _ permit, q *queue.Queue) (any, error) {
		peeked := Peeked{Messages: []Message{}}
		var undescribed error
		err := q.Peek(ctx, from, func(d *queue.Delivery) (goOn bool) {
			if peeked.More = page.Full(); peeked.More {
				return false
			}
			var m httpcall.Message
			m, undescribed = page.Describe(d.Record, d.Timestamp, message.Origin{
				Topic: d.Queue.Topic().Name, Partition: d.Partition, Offset: d.Offset,
				Counted: d.Queue.Counted(), Acquired: d.Acquired, Failed: d.Failed,
			})
			peeked.Messages = append(peeked.Messages, Message(m))
			return undescribed == nil
		})
		return peeked, cmp.Or(err, undescribed)
	}
}
