package rabbitmq

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/importer/sidebyside"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// queueMove moves the messages of one queue over one channel to the source.
type queueMove struct {
	*RabbitMQ
	q   *rabbitQueue
	c   *amqpChannel
	c10 *amqp10Conn // set while a connection is borrowed

	began   time.Time
	active  time.Time // when the move began, or last moved a message
	isDone  bool
	gaveWay bool // the move is done only for this turn
	// These fields decide how many messages of a quorum queue may be held (quorum.go).
	isFresh  bool   // the last message had never been delivered before
	capacity *int64 // the node's last reported free capacity
}

// moveOver moves as many messages as the queue had at the start or, with Follow, all that arrive.
// It acknowledges a message once the node has stored it durably.
//
// After Ctrl-C it cancels its consumer and stores what it holds. A requeued message would count
// toward the queue's delivery limit, and could not be distinguished from one that is already
// imported.
func (r *RabbitMQ) moveOver(ctx context.Context, q *rabbitQueue, isShared bool) error {
	c, err := r.openChannel(ctx, q.vhost, isShared)
	if err != nil {
		return err
	}
	defer c.Drop()
	m := &queueMove{RabbitMQ: r, q: q, c: c, began: time.Now(), active: time.Now()}
	if q.served.IsZero() || !r.Follow {
		q.served = m.began
	}
	move := m.moveByBoth
	if r.ReadBy == ReadBy091 {
		move = m.moveBy091
	}
	if err := move(ctx); err != nil {
		if importer.IsPermanent(err) {
			_ = c.closeAfterAcks(q.name) // an unresponsive source requeues the messages itself
		}
		return err
	}
	if err = errors.Join(c.closeAfterAcks(q.name), ctx.Err()); err == nil && m.gaveWay {
		return errGaveWay
	}
	return err
}

func (m *queueMove) moveBy091(ctx context.Context) error {
	for !m.isDone && ctx.Err() == nil {
		if err := m.awaitCapacity(ctx); err != nil || m.isDone {
			return err
		}
		if err := m.runConsumer(ctx); err != nil {
			return withAdvice(err, m.q)
		}
	}
	return nil
}

// checkServed fails if the source has messages and delivers none for longer than Patience. With
// Follow it only warns.
func (m *queueMove) checkServed(isServed bool) error {
	switch why := cmp.Or(m.q.withheld, errWithheld); {
	case isServed:
		m.q.served = time.Now()
	case time.Since(m.q.served) <= m.Patience:
	case !m.Follow:
		return importer.Permanent{Err: why}
	default:
		m.WarnOnce("%v: %v", m.q, why)
	}
	return nil
}

// noteProgress decides whether the move or its turn is over.
func (m *queueMove) noteProgress(isEmpty, isIdle bool) {
	if !isIdle {
		m.active = time.Now()
	}
	m.gaveWay = m.gaveWay || m.Follow && m.endsTurn(isEmpty, isIdle)
	// Duplicates after a lost connection must not count, or the last messages would stay behind.
	m.isDone = m.isDone || m.gaveWay || !m.Follow && (isEmpty || m.q.moved-m.q.redelivered >= m.q.before)
}

// runConsumer consumes until the move is done or needs another prefetch. It holds nothing
// afterwards.
func (m *queueMove) runConsumer(ctx context.Context) error {
	q, c := m.q, m.c
	if err := c.consume(q.name, m.window(), message.Table{}); err != nil {
		return err
	}
	storing, cancel := importer.WithGrace(ctx)
	defer cancel()
	var alive liveness
	var stopping time.Time // when stopping began
	for cancelled := false; ; {
		d, err := c.collect(batchBytes)
		if err == nil {
			err = alive.check(c, q.name, &d)
		}
		if err != nil {
			return err // the collected messages cannot be acknowledged, so the source redelivers them
		}
		q.visited = time.Now()
		if err := m.store091(storing, &d, !q.isQuorum); err != nil {
			return err
		}
		if d.cancelled {
			return c.acknowledge()
		}
		isEmpty := len(d.messages) == 0 && d.length != nil && d.length.MessageCount == 0
		if err := m.checkServed(len(d.messages) > 0 || isEmpty || !stopping.IsZero()); err != nil {
			return err
		}
		m.noteProgress(isEmpty, len(d.messages) == 0)
		if stopping.IsZero() && (ctx.Err() != nil || m.isDone || m.needsOtherWindow()) {
			stopping = time.Now()
		}
		if stopping.IsZero() {
			err = c.acknowledge()
		} else if !cancelled && m.mayCancel(&d, stopping) {
			cancelled = true
			err = c.send(&wire.BasicCancel{ConsumerTag: c.consumerTag()})
		}
		if err != nil {
			return err
		}
	}
}

var (
	errWithheld   = errors.New("the source delivers none of its messages; does another consumer have precedence?")
	errFull       = errors.New("the queue is at its length limit here")
	errTargetFull = fmt.Errorf("%w, or the disk is full", errFull)
)

// offer sends messages to the node. It waits while the node is unreachable, and while check finds
// the queue full. Its errors are permanent, because another connection would only deliver the
// messages again.
func (m *queueMove) offer(ctx context.Context, d *deliveries, check func(importapi.Stored) error) (stored importapi.Stored, err error) {
	request := importapi.Messages{Queue: m.q.name, Token: make([]byte, 16), Taken: m.q.isQuorum, HasSections: d.hasSections, Messages: sidebyside.Restore(d.messages)}
	rand.Read(request.Token)
	body := request.Encode()
	var full error
	err = m.Persist(ctx, func() error {
		stored = importapi.Stored{}
		if err := m.Post(ctx, m.q.vhost, "messages", body, &stored); err != nil {
			return err
		}
		if full = check(stored); full == nil {
			return nil
		}
		// The held messages must not be requeued to a quorum queue.
		if m.Follow && m.holdsOthersUp() && (len(d.messages) == 0 || !m.q.isQuorum) {
			m.WarnOnce("%v: %v", m.q, full)
			m.q.wasFull = true
			return importer.Permanent{Err: errGaveWay}
		}
		return importer.Local{Err: fmt.Errorf("%v: %w", m.q, full)}
	})
	if errors.Is(err, errFull) && ctx.Err() == nil {
		err = fmt.Errorf("%w, and has been for %v (-patience); start its consumers at Polylog", full, m.Patience)
	}
	if err != nil {
		return stored, importer.Permanent{Err: err}
	}
	m.capacity = stored.FreeSpace
	return stored, nil
}

// store091 stores the consumer's deliveries. If the node accepts only some, the rest may wait for a
// long time. With acksParts, the accepted ones are acknowledged meanwhile.
func (m *queueMove) store091(ctx context.Context, d *deliveries, acksParts bool) error {
	defer m.c.Release()
	err := m.store(ctx, d, func(_, to int) error {
		m.c.stored = d.tags[to-1]
		if acksParts && to < len(d.messages) {
			return m.c.acknowledge()
		}
		return nil
	})
	if importer.IsPermanent(err) {
		_ = m.c.giveBack() // an unresponsive source requeues the messages itself
		m.warnOfReturn()
	}
	return err
}

// store keeps the messages until the node has stored them, and calls settle for each stored batch.
func (m *queueMove) store(ctx context.Context, d *deliveries, settle func(from, to int) error) error {
	m.warnOfMessages(m.q, d.messages)
	for done := 0; done < len(d.messages); {
		rest := deliveries{messages: d.messages[done:], hasSections: d.hasSections}
		stored, err := m.offer(ctx, &rest, func(s importapi.Stored) error {
			if s.Messages <= 0 || s.Messages > len(rest.messages) {
				return errFull
			}
			return nil
		})
		if err != nil {
			return err
		}
		m.q.wasFull = false
		if stored.Oversized {
			m.WarnOnce("%v has a message over amqp.message_max, which was imported anyway, because requeuing could have dropped it at the source", m.q)
		}
		for _, redelivered := range d.redelivered[done : done+stored.Messages] {
			m.isFresh = !redelivered
			m.q.moved++
			if redelivered {
				m.q.redelivered++
			}
		}
		m.Done.Add(int64(stored.Messages))
		if err := settle(done, done+stored.Messages); err != nil {
			return err
		}
		done += stored.Messages
	}
	return d.refused
}
