package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/internal/tick"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	wire10 "github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
)

// RabbitMQ 4 stores a message in its publisher's protocol, does not reveal which that was, and
// loses something in each conversion. The import therefore inspects each message over AMQP 1.0. It
// stores a message that needs that protocol. It requeues a plain message, and consumes it again
// over 0-9-1 (docs/internals/imports.md#two-protocols).

// These are the values of RabbitMQ.ReadBy.
const (
	ReadBy091  = "0-9-1"
	ReadBy10   = "1.0"
	ReadByBoth = "both"
)

const (
	// returnsNeeded is how many requeues a message must survive: the import's and a crash's.
	returnsNeeded = 2
	// shortLook is how many messages are inspected after the queue's order has changed. Inspecting
	// more would be wasted by the next high-priority message.
	shortLook = 16
	// pollTime is how often an empty queue's length is polled during its turn.
	pollTime = 100 * time.Millisecond
)

const nameTheProtocol = "name the protocol of its publishers with -read-by " + ReadBy091 + " or -read-by " + ReadBy10

var (
	errLowLimit = fmt.Errorf("its delivery limit is below %d, so the import cannot try both protocols on its messages; %s", returnsNeeded, nameTheProtocol)
	errWorn     = errors.New("its messages are consumed or expire while the import reads them, and rereading would bring them to their " +
		"delivery limit; stop its consumers, or " + nameTheProtocol)
)

// survives reports whether the queue keeps a message after the given total number of requeues.
func (q *rabbitQueue) survives(returns int64) bool { return !q.isQuorum || returns <= q.deliveryLimit }

// noteReturn remembers a message that the import is the first to requeue.
func (q *rabbitQueue) noteReturn(s sighting) {
	if q.ownReturns == nil || len(q.ownReturns) > 2*prefetch { // other consumers have taken the remembered messages
		q.ownReturns = map[uint32]int{}
	}
	if !s.redelivered {
		q.ownReturns[s.bodySum]++
	}
}

// isRepeat reports whether a message that is about to be stored may be a duplicate. The import's
// own requeue does not count.
func (q *rabbitQueue) isRepeat(s sighting) bool {
	if !s.redelivered || q.isQuorum && s.returns > 1 || q.ownReturns[s.bodySum] == 0 {
		return s.redelivered
	}
	if q.ownReturns[s.bodySum]--; q.ownReturns[s.bodySum] == 0 {
		delete(q.ownReturns, s.bodySum)
	}
	return false
}

// bothMove is a queueMove that also reads over AMQP 1.0. It holds no message between its rounds.
type bothMove struct {
	*queueMove
	converter message.AMQP10
	reach     int // maximum number of messages to inspect next
}

func (m *queueMove) moveByBoth(ctx context.Context) error {
	b := &bothMove{queueMove: m, reach: prefetch}
	return b.run(ctx)
}

func (m *bothMove) run(ctx context.Context) error {
	// A round is finished even after Ctrl-C, so that no message stays at the source with a higher
	// delivery count.
	storing, cancel := importer.WithGrace(ctx)
	defer cancel()
	for !m.isDone && ctx.Err() == nil {
		length, err := answerOf[*wire.QueueDeclareOk](m.c, askLength(m.q.name))
		if err != nil {
			return err
		}
		before, isEmpty := m.q.moved, length.MessageCount == 0
		if isEmpty {
			if len(m.q.known) > 0 {
				m.warnOfProxyQueues()
			}
			m.q.known, m.q.ownReturns = nil, nil
		} else {
			err = m.awaitCapacity(ctx)
		}
		if err == nil && !m.isDone && (!isEmpty || m.q.needsVisit()) {
			err = m.round(storing, length.MessageCount)
		}
		isIdle := m.q.moved == before
		if err == nil {
			err = m.checkServed(!isIdle || isEmpty)
		}
		if err != nil {
			return err
		}
		m.noteProgress(isEmpty, isIdle)
		if isIdle && !m.isDone {
			_ = tick.Sleep(ctx, m.pollPause()) // the loop ends with ctx
		}
	}
	return nil
}

// pollPause returns the poll interval. It is longer for a quiet queue among many, so that the
// source is not kept busy.
func (m *bothMove) pollPause() time.Duration {
	if m.isCrowded() && time.Since(m.active) > lingerTime {
		return idleTime
	}
	return pollTime
}

// round inspects the next messages of a queue of this length, unless some are already known. It
// then consumes the known ones for which the node has room.
func (m *bothMove) round(ctx context.Context, length uint32) (err error) {
	q := m.q
	if len(q.known) == 0 {
		err = m.look(ctx, length)
	}
	for len(q.known) > 0 && err == nil && m.window() > 0 {
		most := min(len(q.known), prefetch)
		if q.isQuorum && m.capacity != nil {
			most = int(min(int64(most), *m.capacity))
		}
		// A message that the inspection has brought to its delivery limit is consumed on its own, so that
		// a crash can lose only that one.
		first := q.known[0]
		n := slices.IndexFunc(q.known[:most], func(s sighting) bool {
			return s.isPlain != first.isPlain || !q.survives(s.returns+returnsNeeded)
		})
		if n < 0 {
			n = most
		}
		run, take := q.known[:max(n, 1)], m.takeAgainBy10
		q.known = q.known[len(run):]
		if first.isPlain {
			take = m.takeBy091
		}
		var isAsSeen bool
		if isAsSeen, err = take(ctx, run); err == nil && !isAsSeen {
			err = m.forget()
		}
	}
	if err != nil {
		q.known = nil
	}
	return withAdvice(err, q)
}

// forget discards the inspection results of a queue whose order has changed. It gives up on the
// queue early enough that a later run can still read those messages twice.
func (m *bothMove) forget() error {
	isWorn := slices.ContainsFunc(m.q.known, func(s sighting) bool { return !m.q.survives(s.returns + 2*returnsNeeded) })
	m.warnOfProxyQueues()
	m.q.known, m.isFresh, m.reach = nil, false, shortLook
	if isWorn {
		return importer.Permanent{Err: errWorn}
	}
	return nil
}

// hasProxyQueues reports whether a message that needs AMQP 1.0 follows a plain one with the same
// body. The two may look identical over 0-9-1, so the second can be mistaken for the first.
func hasProxyQueues(known []sighting) bool {
	isPlain := map[uint32]bool{}
	for _, s := range known {
		if s.isPlain {
			isPlain[s.bodySum] = true
		} else if isPlain[s.bodySum] {
			return true
		}
	}
	return false
}

// warnOfProxyQueues warns about such messages in a queue whose order has changed since the last
// inspection.
func (m *bothMove) warnOfProxyQueues() {
	if m.q.hasProxyQueues {
		m.WarnOnce("%v has changed while it was read, and had equal bodies from both protocols: if it has lost messages to a consumer "+
			"or a TTL, one of AMQP 1.0 may have come by 0-9-1, WITHOUT its subject and the types of its ids", m.q)
	}
}

// look inspects the next messages. It stores them if they need AMQP 1.0, and otherwise records them
// as known.
func (m *bothMove) look(ctx context.Context, length uint32) (err error) {
	q, window := m.q, min(max(m.window(), 1), m.reach)
	m.reach = min(2*m.reach, prefetch)
	if q.suspects > 0 {
		window, q.suspects = 1, q.suspects-1
	}
	_, q.known, err = m.takeBy10(ctx, window)
	q.hasProxyQueues = hasProxyQueues(q.known)
	// RabbitMQ cannot convert some AMQP 0-9-1 headers to AMQP 1.0, such as a decimal. A classic queue
	// is searched for that message one at a time. That would reorder a quorum queue.
	if !errors.Is(err, errSourceFailed) || m.ReadBy != ReadByBoth || q.isQuorum {
		return err
	}
	if window = min(window, int(length)); window > 1 {
		q.suspects = window
	} else {
		q.known = []sighting{{isPlain: true, isGuess: true}}
	}
	return m.awaitReturn(ctx, length)
}

// withAdvice gives up on a quorum queue when the source fails on a message, because each retry
// would count toward the delivery limit.
func withAdvice(err error, q *rabbitQueue) error {
	if !errors.Is(err, errSourceFailed) {
		return err
	}
	err = importer.Local{Err: fmt.Errorf("%w; if it cannot convert a message, such as a decimal header to 1.0 or a uuid to 0-9-1, %s", err, nameTheProtocol)}
	if q.isQuorum {
		return importer.Permanent{Err: err}
	}
	return err
}

// awaitReturn waits briefly until the messages of a lost link are requeued, because later messages
// must not overtake them.
func (m *bothMove) awaitReturn(ctx context.Context, length uint32) error {
	for began := time.Now(); time.Since(began) < 2*time.Second; {
		if err := tick.Sleep(ctx, collectTime); err != nil {
			return err
		}
		now, err := answerOf[*wire.QueueDeclareOk](m.c, askLength(m.q.name))
		if err != nil || now.MessageCount >= length && now.ConsumerCount == 0 {
			return err
		}
	}
	return nil
}

// takeAgainBy10 consumes over AMQP 1.0 the messages that were requeued only to keep them behind
// plain ones. If the order has changed and a plain message arrives, it is requeued as usual.
func (m *bothMove) takeAgainBy10(ctx context.Context, seen []sighting) (isAsSeen bool, err error) {
	stored, _, err := m.takeBy10(ctx, len(seen))
	return slices.EqualFunc(stored, seen, sighting.repeats), err
}

// takeBy10 consumes at most n messages over AMQP 1.0. With ReadByBoth, it requeues the first plain
// message and, to keep the order, all that follow it.
func (m *bothMove) takeBy10(ctx context.Context, most int) (stored, returned []sighting, err error) {
	err = m.lender.lend(ctx, m.q.vhost, func(c *amqp10Conn) (err error) {
		m.c10 = c
		defer func() { m.c10 = nil }()
		if err = c.attach(m.q.name, amqptype.Value{}); err == nil {
			m.q.visited = time.Now()
			stored, returned, err = m.receive10(ctx, most, m.ReadBy == ReadByBoth)
		}
		if errtype.Is[storeError](err) { // the source must still get the outcomes of the stored messages
			_ = c.detach()
			m.warnOfReturn()
		} else if err == nil {
			err = c.detach()
		}
		return err
	})
	if err != nil {
		return nil, nil, err
	}
	return stored, returned, nil
}

// storeError is a failure that has left the link to the source intact.
type storeError struct{ error }

func (e storeError) Unwrap() error { return e.error }

func (m *bothMove) receive10(ctx context.Context, most int, looks bool) (stored, returned []sighting, err error) {
	if err := m.c10.grant(most); err != nil {
		return nil, nil, err
	}
	var returning []uint32
	d, size := deliveries{hasSections: true}, 0
	flush := func() error {
		err := m.store(ctx, &d, func(from, to int) error { return m.c10.settle(d.ids[from:to], wire10.Accepted) })
		d, size = (deliveries{hasSections: true}), 0
		if err != nil {
			return storeError{err}
		}
		return nil
	}
	for wantsMore := false; ; {
		id, payload, err := m.c10.receive()
		if importer.IsPermanent(err) && !errtype.Is[importer.Local](err) && m.c10.isAttached {
			d.refused = err
			return nil, nil, flush()
		} else if err != nil {
			return nil, nil, err
		} else if payload == nil && !wantsMore {
			break
		} else if payload == nil {
			if wantsMore, err = false, flush(); err == nil {
				err = m.c10.grant(1)
			}
			if err != nil {
				return nil, nil, err
			}
			continue
		}
		s := sight(payload, m.q.isQuorum)
		isReturned := looks && m.q.survives(s.returns+1) && (s.isPlain || len(returned) > 0)
		// A quorum queue puts a requeued message behind those that were requeued before. They keep their
		// order only if all are consumed and requeued together.
		wantsMore = m.q.isQuorum && s.redelivered && (isReturned || len(returned) > 0)
		if isReturned {
			returned, returning = append(returned, s), append(returning, id)
			m.q.noteReturn(s)
			continue
		}
		taken, err := imported(&m.converter, payload, s.isPlain, m.q)
		d.refused = err
		if err != nil {
			return nil, nil, flush()
		}
		if looks && s.isPlain {
			m.leaveAtLimit("1.0", "the headers that are tables or arrays")
		}
		taken.Offset, stored = 0, append(stored, s)
		d.messages, d.ids, d.redelivered = append(d.messages, taken), append(d.ids, id), append(d.redelivered, m.q.isRepeat(s))
		if size += len(payload); size >= batchBytes {
			if err := flush(); err != nil {
				return nil, nil, err
			}
		}
	}
	if err := flush(); err != nil {
		return nil, nil, err
	}
	return stored, returned, m.c10.settle(returning, wire10.Released)
}

// leaveAtLimit reports a queue with a message that was at its delivery limit, and so had to be
// stored as it first arrived.
func (m *bothMove) leaveAtLimit(protocol, omitted string) {
	m.Leave("a part of a message of "+m.q.object(), fmt.Errorf("the message has reached its delivery limit, so a requeue "+
		"would have dropped it; it is here as AMQP %s shows it, which omits %s", protocol, omitted))
}

// takeBy091 consumes as many messages as were inspected, and stores the inspected ones. It requeues
// any other message, such as a new one with a higher priority, because that may need AMQP 1.0.
func (m *bothMove) takeBy091(ctx context.Context, seen []sighting) (isAsSeen bool, err error) {
	c, coming, missing := m.c, len(seen), len(seen)
	if err := c.consume(m.q.name, coming, message.Table{}); err != nil {
		return false, err
	}
	for cancelled := (time.Time{}); ; {
		got, err := c.collect(batchBytes)
		if err != nil {
			return false, err
		}
		d := deliveries{refused: got.refused}
		for i, taken := range got.messages {
			s := sight091(taken, got.redelivered[i], m.q.isQuorum)
			if at := slices.IndexFunc(seen, s.repeats); at >= 0 {
				seen, missing = seen[at+1:], missing-1
			} else if m.q.survives(s.returns + 1) {
				c.unwanted = append(c.unwanted, got.tags[i])
				m.q.noteReturn(s)
				continue
			} else {
				m.leaveAtLimit("0-9-1", "the fields that only AMQP 1.0 has")
			}
			if m.q.isQuorum {
				if taken.Properties, err = editHeaders(taken.Properties, returnCounts, nil); err != nil {
					return false, err
				}
			}
			d.messages, d.tags, d.redelivered = append(d.messages, taken), append(d.tags, got.tags[i]), append(d.redelivered, m.q.isRepeat(s))
		}
		// An acknowledgement before the consumer is cancelled would cause more deliveries.
		if err := m.store091(ctx, &d, false); err != nil {
			return false, err
		}
		switch coming -= len(got.messages); {
		case got.cancelled:
			return missing == 0, c.acknowledge()
		case cancelled.IsZero() && (coming <= 0 || len(got.messages) == 0):
			cancelled = time.Now()
			if err := c.send(&wire.BasicCancel{ConsumerTag: c.consumerTag()}); err != nil {
				return false, err
			}
		case !cancelled.IsZero() && len(got.messages) == 0 && c.IsSilent(cancelled):
			return false, errSilent
		}
	}
}
