package importer

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	wire10 "github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
)

// RabbitMQ 4 keeps a message in its publisher's protocol, does not tell which that was, and loses
// something in each conversion. So the import looks at each message by AMQP 1.0. It stores one that
// needs that protocol. It returns a plain one, and takes it again by 0-9-1
// (docs/design/imports.md#two-protocols).

// The values of RabbitMQ.ReadBy.
const (
	ReadBy091  = "0-9-1"
	ReadBy10   = "1.0"
	ReadByBoth = "both"
)

const (
	// returnsNeeded is how many returns a message must survive: the import's own, and that of a
	// crash.
	returnsNeeded = 2
	// pollTime is how often an empty queue is asked for its length while it has its turn.
	pollTime = 100 * time.Millisecond
)

var errLowLimit = fmt.Errorf("its delivery limit is below %d, so the import cannot try both protocols on its messages; "+
	"name that of its publishers with -read-by %s or -read-by %s", returnsNeeded, ReadBy091, ReadBy10)

// mayReturn reports whether a message that was returned so often can be given back to a queue.
func (q *rabbitQueue) mayReturn(returns int64) bool {
	return !q.isQuorum || returns+returnsNeeded <= q.deliveryLimit
}

// bothMove is a queueMove that has a connection of AMQP 1.0 too. It holds no message between its
// rounds.
type bothMove struct {
	*queueMove
	c10       *amqp10Conn // nil until it is needed
	converter message.AMQP10
}

func (m *queueMove) moveByBoth(ctx context.Context) error {
	b := &bothMove{queueMove: m}
	err := b.run(ctx)
	if b.c10 != nil {
		b.c10.close()
	}
	return err
}

func (m *bothMove) run(ctx context.Context) error {
	// A round is finished after Ctrl-C, so that no message stays at the source with a higher count.
	storing, cancel := withGrace(ctx)
	defer cancel()
	for !m.isDone && ctx.Err() == nil {
		length, err := answerOf[*wire.QueueDeclareOk](m.c, onlyChannel, askLength(m.q.name))
		if err != nil {
			return err
		}
		before, isEmpty := m.q.moved, length.MessageCount == 0
		if isEmpty {
			m.q.known = nil
		} else {
			err = m.awaitRoom(ctx)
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
			_ = pause(ctx, pollTime) // the loop ends with ctx
		}
	}
	return nil
}

// round looks at the next messages of a queue of this length, unless it knows some. Then it takes
// the known ones for which the node has room.
func (m *bothMove) round(ctx context.Context, length uint32) (err error) {
	q := m.q
	if len(q.known) == 0 {
		err = m.look(ctx, length)
	}
	for len(q.known) > 0 && err == nil && m.window() > 0 {
		most := min(len(q.known), prefetch)
		if q.isQuorum && m.room != nil {
			most = int(min(int64(most), *m.room))
		}
		first := q.known[0]
		n := slices.IndexFunc(q.known[:most], func(s sighting) bool { return s.isPlain != first.isPlain || first.isGuess })
		if n < 0 {
			n = most
		}
		run, moved := q.known[:max(n, 1)], q.moved
		q.known = q.known[len(run):]
		if first.isPlain {
			err = m.takeBy091(ctx, run)
		} else {
			err = m.takeAgainBy10(ctx, run)
		}
		if int(q.moved-moved) < len(run) { // the others may be gone too
			q.known = nil
		}
	}
	if err != nil {
		q.known = nil
	}
	return withAdvice(err, q)
}

// look stores the next messages if they need AMQP 1.0, and otherwise makes them known.
func (m *bothMove) look(ctx context.Context, length uint32) (err error) {
	q, window := m.q, max(m.window(), 1)
	if q.suspects > 0 {
		window, q.suspects = 1, q.suspects-1
	}
	q.known, err = m.takeBy10(ctx, window)
	if !errors.Is(err, errSourceFailed) || m.ReadBy != ReadByBoth {
		return err
	}
	// RabbitMQ cannot give some headers of 0-9-1 to AMQP 1.0, such as a decimal. A classic queue is
	// searched for that message one by one. In a quorum queue the search would change the order.
	if window = min(window, int(length)); window > 1 && !q.isQuorum {
		q.suspects = window
	} else {
		q.known = slices.Repeat([]sighting{{isPlain: true, isGuess: true, redelivered: true}}, window)
	}
	return m.awaitReturn(ctx, length)
}

// withAdvice gives a quorum queue up when the source fails on a message, because each further try
// would count towards the delivery limit.
func withAdvice(err error, q *rabbitQueue) error {
	if !errors.Is(err, errSourceFailed) {
		return err
	}
	err = local{fmt.Errorf("%w; if it cannot convert a message, choose another protocol with -read-by", err)}
	if q.isQuorum {
		return lasting{err}
	}
	return err
}

// awaitReturn waits a while for the messages of a lost link, which the next ones must not overtake.
func (m *bothMove) awaitReturn(ctx context.Context, length uint32) error {
	for began := time.Now(); time.Since(began) < 2*time.Second; {
		if err := pause(ctx, gatherTime); err != nil {
			return err
		}
		now, err := answerOf[*wire.QueueDeclareOk](m.c, onlyChannel, askLength(m.q.name))
		if err != nil || now.MessageCount >= length && now.ConsumerCount == 0 {
			return err
		}
	}
	return nil
}

// takeAgainBy10 stores messages that were returned only because plain ones came before them. If
// the queue has shifted meanwhile, a plain one may come in their place, and is returned as ever.
func (m *bothMove) takeAgainBy10(ctx context.Context, seen []sighting) error {
	moved, redelivered, wasFresh := m.q.moved, m.q.redelivered, !seen[len(seen)-1].redelivered
	returned, err := m.takeBy10(ctx, len(seen))
	if len(returned) > 0 {
		m.q.known = nil
	} else if int(m.q.moved-moved) == len(seen) { // the import's own return makes no repeat
		for _, s := range seen {
			if s.redelivered {
				redelivered++
			}
		}
		m.q.redelivered, m.isFresh = redelivered, wasFresh
	}
	return err
}

// takeBy10 takes at most so many messages. With ReadByBoth it returns the first plain one to the
// queue, and for their order all that follow it.
func (m *bothMove) takeBy10(ctx context.Context, most int) (returned []sighting, err error) {
	if m.c10 == nil {
		if m.c10, err = m.dial10(ctx, m.q.vhost); err != nil {
			return nil, err
		}
	}
	if err = m.c10.attach(m.q.name, amqptype.Value{}); err == nil {
		m.q.visited = time.Now()
		returned, err = m.receive10(ctx, most, m.ReadBy == ReadByBoth)
	}
	var storing storeError
	if errors.As(err, &storing) { // the source must still get the outcomes of what is stored
		_ = m.c10.detach()
		m.warnOfReturn()
	} else if err == nil {
		err = m.c10.detach()
	}
	if err != nil {
		m.c10.drop()
		m.c10 = nil
		return nil, err
	}
	return returned, nil
}

// storeError is the failure of a step that has left the source's link intact.
type storeError struct{ error }

func (e storeError) Unwrap() error { return e.error }

func (m *bothMove) receive10(ctx context.Context, most int, looks bool) (returned []sighting, err error) {
	if err := m.c10.grant(most); err != nil {
		return nil, err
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
		if isLasting(err) && !errors.As(err, new(local)) && m.c10.isAttached {
			d.refused = err
			return nil, flush()
		} else if err != nil {
			return nil, err
		} else if payload == nil && !wantsMore {
			break
		} else if payload == nil {
			if wantsMore, err = false, flush(); err == nil {
				err = m.c10.grant(1)
			}
			if err != nil {
				return nil, err
			}
			continue
		}
		s := sight(payload, m.q.isQuorum)
		isReturned := looks && m.q.mayReturn(s.returns) && (s.isPlain || len(returned) > 0)
		// A quorum queue puts a returned message behind those that were returned before. They keep
		// their order only if all are taken and returned together.
		wantsMore = m.q.isQuorum && s.redelivered && (isReturned || len(returned) > 0)
		if isReturned {
			returned, returning = append(returned, s), append(returning, id)
			continue
		}
		stored, err := imported(&m.converter, payload, s.isPlain, m.q)
		d.refused = err
		if err != nil {
			return nil, flush()
		}
		if looks && s.isPlain {
			m.leave("some headers of "+m.q.object(), errNearLimit)
		}
		stored.Offset = 0
		d.messages, d.ids, d.redelivered = append(d.messages, stored), append(d.ids, id), append(d.redelivered, s.redelivered)
		if size += len(payload); size >= batchBytes {
			if err := flush(); err != nil {
				return nil, err
			}
		}
	}
	if err := flush(); err != nil {
		return nil, err
	}
	return returned, m.c10.settle(returning, wire10.Released)
}

// leaveUnseen names a queue of which messages may have come by the wrong protocol.
func (m *bothMove) leaveUnseen(cause string) {
	m.leave("some properties of "+m.q.object(), errors.New(cause+" have come by 0-9-1 unseen; they are here, "+
		"but any that was published by AMQP 1.0 lacks what only that can say"))
}

var errNearLimit = errors.New("a message was too near its delivery limit to be read twice; it is here, " +
	"but as AMQP 1.0 shows it, which omits the headers that are tables or arrays")

// takeBy091 takes the messages that were seen, and no more.
func (m *bothMove) takeBy091(ctx context.Context, seen []sighting) error {
	c := m.c
	if err := c.consume(m.q.name, len(seen), message.Table{}); err != nil {
		return err
	}
	for cancelled := (time.Time{}); ; {
		d, err := c.gather(batchBytes)
		if err != nil {
			return err
		}
		for i := range min(len(d.messages), len(seen)) {
			if seen[i].isGuess && m.q.isQuorum {
				m.leaveUnseen("it has a message that the source cannot give to AMQP 1.0, so those around it")
			} else if !seen[i].isGuess && seen[i].bodySum != crc32.ChecksumIEEE(d.messages[i].Body) {
				m.leaveUnseen("it has changed its order during the move, so some messages")
				m.q.known = nil
			}
			d.redelivered[i] = seen[i].redelivered
			if m.q.isQuorum {
				if d.messages[i].Properties, err = editHeaders(d.messages[i].Properties, returnCounts, nil); err != nil {
					return err
				}
			}
		}
		seen = seen[min(len(d.messages), len(seen)):]
		// An acknowledgement before the consumer's end would bring further messages.
		if err := m.store091(ctx, &d, false); err != nil {
			return err
		}
		switch {
		case d.cancelled:
			return c.acknowledge()
		case cancelled.IsZero() && (len(seen) == 0 || len(d.messages) == 0):
			cancelled = time.Now()
			if err := c.send(onlyChannel, &wire.BasicCancel{ConsumerTag: c.consumerTag()}); err != nil {
				return err
			}
		case !cancelled.IsZero() && len(d.messages) == 0 && time.Since(cancelled) > answerTimeout:
			return errSilent
		}
	}
}
