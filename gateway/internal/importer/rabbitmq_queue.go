package importer

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/polylog-broker/polylog/gateway/internal/importapi"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// moveQueue takes as many messages as the queue had at the start, or with Follow all that come. It
// acknowledges a message when the node has it on its disk.
//
// After Ctrl-C it cancels its consumer and stores what it holds. A message that went back would count
// towards the queue's delivery limit, and could not be told from one that is here already.
func (r *RabbitMQ) moveQueue(ctx context.Context, q *rabbitQueue) error {
	c, err := r.dial(ctx, q.vhost)
	if err != nil {
		return err
	}
	defer c.drop()
	if err := c.consume(q.name, prefetch, message.Table{}); err != nil {
		return err
	}
	storing, cancel := withGrace(ctx)
	defer cancel()
	var alive liveness
	for stopping, served := false, time.Now(); ; {
		d, err := c.gather(r.batchBytes)
		if err == nil {
			err = alive.check(c, q.name, &d)
		}
		if err != nil {
			return err // what was gathered cannot be acknowledged, so the source delivers it again
		}
		if err := r.storeAndAcknowledge(storing, c, q, &d); err != nil {
			if isLasting(err) {
				_ = c.giveBack() // a source that does not answer requeues the messages by itself
				if q.isQuorum {
					r.warnOnce("%v got messages back, which RabbitMQ up to 4.2 counts towards its delivery limit: "+
						"remove the cause before the next run, or they may be DROPPED there", q)
				}
			}
			return err
		}
		if d.cancelled {
			return errors.Join(c.close(), ctx.Err())
		}
		isEmpty := len(d.messages) == 0 && d.length != nil && d.length.MessageCount == 0
		if len(d.messages) > 0 || isEmpty {
			served = time.Now()
		} else if time.Since(served) > r.Patience && !stopping && !r.Follow {
			return lasting{errWithheld}
		} else if time.Since(served) > r.Patience {
			r.warnOnce("%v: %v", q, errWithheld)
		}
		// Repeats after a lost connection must not count, or the last messages would stay behind.
		if !stopping && (ctx.Err() != nil || !r.Follow && (isEmpty || q.moved-q.redelivered >= q.before)) {
			stopping = true
			if err := c.send(onlyChannel, &wire.BasicCancel{ConsumerTag: []byte(consumerTag)}); err != nil {
				return err
			}
		}
	}
}

var (
	errWithheld = errors.New("the source delivers none of its messages; does another consumer have precedence?")
	errFull     = errors.New("the queue is at its length limit here")
)

// storeAndAcknowledge holds on to the messages while the node is away or the queue is full.
func (r *RabbitMQ) storeAndAcknowledge(ctx context.Context, c *amqpConn, q *rabbitQueue, d *deliveries) error {
	for done := 0; done < len(d.storable()); {
		request := importapi.Messages{Queue: q.name, Token: make([]byte, 16), Messages: d.storable()[done:]}
		rand.Read(request.Token)
		body := request.Encode()
		var stored importapi.Stored
		err := r.persist(ctx, func() error {
			err := r.post(ctx, q.vhost, "messages", body, &stored)
			if err == nil && (stored.Messages <= 0 || stored.Messages > len(request.Messages)) {
				err = local{fmt.Errorf("%v: %w", q, errFull)}
			}
			return err
		})
		if errors.Is(err, errFull) && ctx.Err() == nil {
			err = lastingf("%w, and was for %v (-patience); start its consumers here", errFull, r.Patience)
		}
		if err != nil {
			return lasting{err} // another connection would only hand the messages out once more
		}
		for _, redelivered := range d.redelivered[done : done+stored.Messages] {
			if q.moved++; redelivered {
				q.redelivered++
			}
		}
		done += stored.Messages
		r.Done.Add(int64(stored.Messages))
		if err := c.send(onlyChannel, &wire.BasicAck{DeliveryTag: d.tags[done-1], Multiple: true}); err != nil {
			return err
		}
	}
	return d.tooLarge
}
