package ledger

import (
	"errors"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// kind is a way to declare a queue.
type kind struct {
	transient bool
	limit     int // of its length; the oldest messages are dropped
	arguments amqp.Table
}

const lengthLimit = 6

var kinds = []kind{
	{},
	{transient: true},
	{arguments: amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": 1000}},
	{arguments: amqp.Table{"x-max-priority": 2}},
	{arguments: amqp.Table{"x-partitions": 3}},
	{limit: lengthLimit, arguments: amqp.Table{"x-max-length": lengthLimit}},
}

const (
	exchange = "shop"    // the application's own, which is not durable
	barrier  = "barrier" // the queue of awaitDurable
)

// connect does what the application does at each of its starts.
func (g *stage) connect() (err error) {
	config := amqp.Config{Heartbeat: stepLimit, Dial: amqp.DefaultDial(patience)}
	if g.conn, err = amqp.DialConfig("amqp://guest:guest@"+g.broker.AMQP+"/", config); err != nil {
		return err
	}
	if g.storage == direct {
		if err := g.onChannel(g.awaitPacking); err != nil {
			return err
		}
	}
	return g.onChannel(func(ch *amqp.Channel) error {
		return ch.ExchangeDeclare(exchange, "direct", false, false, false, false, nil)
	})
}

func (g *stage) disconnect() {
	if g.conn != nil {
		_ = g.conn.CloseDeadline(time.Now().Add(patience)) // the broker may be dead
	}
}

// onChannel runs f on a channel of its own. Closing the channel waits for its acknowledgements.
func (g *stage) onChannel(f func(*amqp.Channel) error) error {
	ch, err := g.conn.Channel()
	if err != nil {
		return err
	}
	if err := f(ch); err != nil {
		_ = ch.Close() // the error has usually closed it
		return err
	}
	return ch.Close()
}

func hasCode(err error, code int) bool {
	e, ok := errors.AsType[*amqp.Error](err)
	return ok && e.Code == code
}

// send publishes messages and waits for their confirms.
func (g *stage) send(exchange, key string, priority uint8, ms []int) error {
	return g.onChannel(func(ch *amqp.Channel) error {
		if err := ch.Confirm(false); err != nil {
			return err
		}
		for _, m := range ms {
			p := amqp.Publishing{DeliveryMode: amqp.Persistent, Priority: priority, Body: g.body(m)}
			confirm, err := ch.PublishWithDeferredConfirm(exchange, key, false, false, p)
			if err != nil {
				return err
			}
			if ok, err := confirm.WaitContext(g.ctx); !ok {
				return errors.Join(err, faultf("message %d was not confirmed", m))
			}
		}
		return nil
	})
}

// awaitDurable makes earlier acknowledgements survive a kill: AMQP does not confirm them, but a
// confirmed message follows them in the log.
func (g *stage) awaitDurable() error {
	err := g.onChannel(func(ch *amqp.Channel) error {
		_, err := ch.QueueDeclare(barrier, true, false, false, false, nil)
		return err
	})
	return errors.Join(err, g.send("", barrier, 0, []int{0}))
}

// declare creates the queue, adopts its topic, or declares it again.
func (s *subject) declare(st step) error {
	if s.kind == nil {
		s.kind, s.adopted, s.exists = st.kind, s.exists, true
		if s.kind.limit > 0 && len(s.open) > 0 { // a queue with a limit takes part in no transaction
			s.kind = &kinds[0]
		}
	}
	s.say("queue.declare durable=%v %v", !s.kind.transient, s.kind.arguments)
	return s.onChannel(func(ch *amqp.Channel) error {
		_, err := ch.QueueDeclare(s.name, !s.kind.transient, false, false, false, s.kind.arguments)
		return err
	})
}

func (s *subject) count() (n int, err error) {
	err = s.onChannel(func(ch *amqp.Channel) error {
		q, err := ch.QueueDeclarePassive(s.name, false, false, false, false, nil)
		n = q.Messages
		return err
	})
	return n, err
}

func (s *subject) publish(st step) error {
	if s.bound {
		return s.publishTo(exchange, st)
	}
	return declared(func(s *subject, st step) error { return s.publishTo("", st) })(s, st)
}

func (s *subject) publishTo(to string, st step) error {
	ms := s.number(st.n)
	s.say("basic.publish %v with priority %d to exchange %q", ms, st.priority, to)
	s.confirm(ms)
	return s.send(to, s.name, st.priority, ms)
}

func (s *subject) get(st step) error {
	return s.getEach(st.n, "basic.ack", true, func(ch *amqp.Channel, tag uint64) error { return ch.Ack(tag, true) })
}

func (s *subject) requeue(st step) error {
	return s.getEach(st.n, "basic.nack with requeue", false, func(ch *amqp.Channel, tag uint64) error { return ch.Nack(tag, true, true) })
}

// getEach gets up to n messages, and then answers them together.
func (s *subject) getEach(n int, answer string, settles bool, end func(*amqp.Channel, uint64) error) error {
	if s.moved {
		return nil
	}
	s.say("basic.get up to %d, and %s", n, answer)
	least := min(n, s.takeable())
	return s.onChannel(func(ch *amqp.Channel) error {
		var tag uint64
		for i := range n {
			var d amqp.Delivery
			var ok bool
			err := s.await(func() (err error) {
				if d, ok, err = ch.Get(s.name, false); err == nil && !ok && i < least {
					return s.missing()
				}
				return err
			})
			if err == nil && ok {
				tag, err = d.DeliveryTag, s.handOut(d.Body, settles)
			}
			if err != nil {
				return err
			} else if !ok {
				break
			}
		}
		if tag == 0 {
			return nil
		}
		return end(ch, tag)
	})
}

// consume acknowledges some messages, and leaves with those that it has prefetched.
func (s *subject) consume(st step) error {
	if s.moved {
		return nil
	}
	n := min(st.n, s.takeable())
	s.say("basic.consume with prefetch 2, basic.ack %d, and close the channel", n)
	return s.onChannel(func(ch *amqp.Channel) error {
		if err := ch.Qos(2, 0, false); err != nil {
			return err
		}
		deliveries, err := ch.Consume(s.name, "", false, false, false, false, nil)
		for ; err == nil && n > 0; n-- {
			select {
			case d := <-deliveries:
				err = errors.Join(s.handOut(d.Body, true), d.Ack(false))
			case <-time.After(s.patience):
				err = s.missing()
			}
		}
		return err
	})
}

func (s *subject) purge(step) error {
	s.say("queue.purge")
	var n int
	err := s.onChannel(func(ch *amqp.Channel) (err error) {
		n, err = ch.QueuePurge(s.name, false)
		return err
	})
	if hasCode(err, amqp.PreconditionFailed) && (s.moved || len(s.open) > 0) {
		s.answered(err)
		return nil
	} else if err != nil {
		return err
	}
	s.answered(n)
	if n = s.withoutMarkers(n); n < s.takeable() || n > s.waiting() {
		return faultf("the purge reports %d of %d messages", n, s.waiting())
	}
	s.announceLoss(n)
	return nil
}

// withoutMarkers corrects a count that may include markers and aborted records of the bucket.
func (s *subject) withoutMarkers(n int) int {
	if s.storage != local && s.hasMarkers {
		return min(n, s.waiting())
	}
	return n
}

func (s *subject) deleteQueue(ifUnused, ifEmpty bool) (n int, err error) {
	err = s.onChannel(func(ch *amqp.Channel) (err error) {
		n, err = ch.QueueDelete(s.name, ifUnused, ifEmpty, false)
		return err
	})
	if err == nil { // the ledger ends with the queue, so the topic must not stay for its readers
		_, _, err = harness.Command{Args: []string{"topic", "delete", s.name, "-http", s.broker.HTTP}}.Run(s.ctx)
	}
	return n, err
}

func (s *subject) delete(step) error {
	if s.kind == nil || s.moved {
		return nil
	}
	s.say("queue.delete")
	n, err := s.deleteQueue(false, false)
	if err == nil && len(s.open) == 0 && s.withoutMarkers(n) != s.waiting() {
		return faultf("the deletion reports %d of %d messages", n, s.waiting())
	}
	s.forget()
	return err
}

// deleteIfEmpty announces no loss at all.
func (s *subject) deleteIfEmpty(step) error { return s.deleteIf("if-empty", false, true) }

// deleteIfUnused announces the loss of messages that only a future consumer would have got.
func (s *subject) deleteIfUnused(step) error { return s.deleteIf("if-unused", true, s.moved) }

func (s *subject) deleteIf(how string, unused, sparesOwed bool) error {
	if s.kind == nil {
		return nil
	}
	s.say("queue.delete %s", how)
	if _, err := s.deleteQueue(unused, !unused); hasCode(err, amqp.PreconditionFailed) {
		s.answered(err)
		return nil
	} else if err != nil {
		return err
	}
	s.forget()
	if sparesOwed && s.waiting() > 0 {
		return faultf(how+" deleted %v", s.owed.sorted())
	}
	return s.checkNothingUnread(how)
}
