package importer

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/polylog-broker/polylog/gateway/internal/importapi"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// queueMove moves the messages of one queue over one connection to the source.
type queueMove struct {
	*RabbitMQ
	q *rabbitQueue
	c *amqpConn

	isDone bool
	// These decide how many messages of a quorum queue may be held (rabbitmq_quorum.go).
	isFresh bool   // nobody has had the last message before
	room    *int64 // as the node last told it
}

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
	m := &queueMove{RabbitMQ: r, q: q, c: c}
	for !m.isDone && ctx.Err() == nil {
		if err := m.awaitRoom(ctx); err != nil {
			_ = c.close() // it holds nothing
			return err
		}
		if m.isDone {
			break
		}
		if err := m.runConsumer(ctx); err != nil {
			return err
		}
	}
	return errors.Join(c.close(), ctx.Err())
}

// runConsumer consumes until the move is done or needs another prefetch. It holds nothing afterwards.
func (m *queueMove) runConsumer(ctx context.Context) error {
	q, c := m.q, m.c
	if err := c.consume(q.name, m.window(), message.Table{}); err != nil {
		return err
	}
	storing, cancel := withGrace(ctx)
	defer cancel()
	var alive liveness
	var stopping time.Time // since when
	for cancelled, served := false, time.Now(); ; {
		d, err := c.gather(m.batchBytes)
		if err == nil {
			err = alive.check(c, q.name, &d)
		}
		if err != nil {
			return err // what was gathered cannot be acknowledged, so the source delivers it again
		}
		if err := m.store(storing, &d); err != nil {
			if isLasting(err) {
				_ = c.giveBack() // a source that does not answer requeues the messages by itself
				m.warnOfReturn()
			}
			return err
		}
		if d.cancelled {
			return c.acknowledge()
		}
		isEmpty := len(d.messages) == 0 && d.length != nil && d.length.MessageCount == 0
		if len(d.messages) > 0 || isEmpty {
			served = time.Now()
		} else if time.Since(served) > m.Patience && stopping.IsZero() && !m.Follow {
			return lasting{cmp.Or(q.withheld, errWithheld)}
		} else if time.Since(served) > m.Patience {
			m.warnOnce("%v: %v", q, cmp.Or(q.withheld, errWithheld))
		}
		// Repeats after a lost connection must not count, or the last messages would stay behind.
		m.isDone = m.isDone || !m.Follow && (isEmpty || q.moved-q.redelivered >= q.before)
		if stopping.IsZero() && (ctx.Err() != nil || m.isDone || m.needsOtherWindow()) {
			stopping = time.Now()
		}
		if stopping.IsZero() {
			err = c.acknowledge()
		} else if !cancelled && m.mayCancel(&d, stopping) {
			cancelled = true
			err = c.send(onlyChannel, &wire.BasicCancel{ConsumerTag: c.consumerTag()})
		}
		if err != nil {
			return err
		}
	}
}

var (
	errWithheld = errors.New("the source delivers none of its messages; does another consumer have precedence?")
	errFull     = errors.New("the queue is at its length limit here")
	errNoRoom   = fmt.Errorf("%w, or the disk is full", errFull)
)

// offer sends messages to the node. It waits while the node is away, and while check finds the queue
// full. Its errors last, because another connection would only hand the messages out once more.
func (m *queueMove) offer(ctx context.Context, messages []importapi.Message, check func(importapi.Stored) error) (stored importapi.Stored, err error) {
	request := importapi.Messages{Queue: m.q.name, Token: make([]byte, 16), Taken: m.q.isQuorum, Messages: messages}
	rand.Read(request.Token)
	body := request.Encode()
	var full error
	err = m.persist(ctx, func() error {
		stored = importapi.Stored{}
		if err := m.post(ctx, m.q.vhost, "messages", body, &stored); err != nil {
			return err
		}
		if full = check(stored); full != nil {
			return local{fmt.Errorf("%v: %w", m.q, full)}
		}
		return nil
	})
	if errors.Is(err, errFull) && ctx.Err() == nil {
		err = fmt.Errorf("%w, and was for %v (-patience); start its consumers here", full, m.Patience)
	}
	if err != nil {
		return stored, lasting{err}
	}
	m.room = stored.Room
	return stored, nil
}

// store holds on to the messages until the node has them.
func (m *queueMove) store(ctx context.Context, d *deliveries) error {
	for done := 0; done < len(d.storable()); {
		rest := d.storable()[done:]
		stored, err := m.offer(ctx, rest, func(s importapi.Stored) error {
			if s.Messages <= 0 || s.Messages > len(rest) {
				return errFull
			}
			return nil
		})
		if err != nil {
			return err
		}
		if stored.Oversized {
			m.warnOnce("%v has a message over amqp.message_max, which was moved all the same: its return could have dropped it at the source", m.q)
		}
		for _, redelivered := range d.redelivered[done : done+stored.Messages] {
			m.isFresh = !redelivered
			if m.q.moved++; redelivered {
				m.q.redelivered++
			}
		}
		done += stored.Messages
		m.Done.Add(int64(stored.Messages))
		m.c.stored = d.tags[done-1]
		if done < len(d.storable()) && !m.q.isQuorum { // the rest may wait for long
			if err := m.c.acknowledge(); err != nil {
				return err
			}
		}
	}
	return d.tooLarge
}
