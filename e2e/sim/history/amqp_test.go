package history

import (
	"errors"
	"net"
	"strconv"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// delayedExchange routes by the name of a flow, once a message's delay is over.
const delayedExchange = "later"

// barrier is an exchange that always exists. The reply to its passive declaration means that the
// channel's earlier acknowledgements are on disk.
const barrier = "amq.direct"

func (v *visit) connection() (*amqp.Connection, error) {
	return amqp.DialConfig("amqp://"+v.user+":"+v.user+"@"+v.node.AMQP, amqp.Config{
		Vhost:     v.vhost,
		Heartbeat: 4 * time.Second,
		Dial: func(_, address string) (net.Conn, error) {
			socket, err := v.dial(address)
			if err != nil {
				return nil, err
			}
			if v.renumbers {
				socket = &renumbered{Conn: socket}
			}
			return socket, socket.SetDeadline(time.Now().Add(10 * time.Second))
		},
	})
}

func (v *visit) channel() (*amqp.Channel, error) {
	conn, err := v.connection()
	if err != nil {
		return nil, err
	}
	return conn.Channel()
}

func (v *visit) confirmingChannel() (*amqp.Channel, error) {
	ch, err := v.channel()
	if err != nil {
		return nil, err
	}
	return ch, ch.Confirm(false)
}

// publishConfirmed sends a message that the account does not know.
func (v *visit) publishConfirmed(queue, body string) error {
	ch, err := v.confirmingChannel()
	if err != nil {
		return err
	}
	answer, err := ch.PublishWithDeferredConfirm("", queue, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte(body)})
	if err != nil {
		return err
	}
	if ok, err := answer.WaitContext(v.ctx); !ok {
		return errors.Join(errors.New("no confirm"), err)
	}
	return nil
}

// post publishes a message, with an id unless that is "".
func (v *visit) post(ch *amqp.Channel, m *message, id string) (*amqp.DeferredConfirmation, error) {
	p := amqp.Publishing{DeliveryMode: deliveryMode(m.transient), Priority: m.priority, MessageId: id, Body: m.body()}
	exchange := ""
	if m.delay > 0 {
		exchange, p.Headers = delayedExchange, amqp.Table{"x-delay": m.delay.Milliseconds()}
	} else if v.flow.name == everyFlow {
		exchange = everyFlow
	}
	return ch.PublishWithDeferredConfirm(exchange, v.flow.name, false, false, p)
}

// publish goes on while a few confirms are missing, or many.
func publish(v *visit) error {
	ch, err := v.confirmingChannel()
	window := make(chan struct{}, pick(v.rand, 3, 100))
	for err == nil && v.goesOn() {
		for _, m := range v.burst() {
			window <- struct{}{}
			answer, err := v.post(ch, m, "")
			if err != nil {
				return err
			}
			go func() {
				if ok, _ := answer.WaitContext(v.ctx); ok {
					v.confirm(m)
				}
				<-window
			}()
		}
	}
	return err
}

var (
	isOpen    = &objection{"forged", "its transaction is open"}
	isAborted = &objection{"forged", "its transaction was aborted"}
)

func publishInTransactions(v *visit) error {
	ch, err := v.channel()
	if err == nil {
		err = ch.Tx()
	}
	for err == nil && v.goesOn() {
		ms := v.burst()
		v.hide(isOpen, ms...)
		for _, m := range ms {
			if _, err := v.post(ch, m, ""); err != nil {
				return err
			}
		}
		if v.rand.IntN(4) == 0 {
			v.hide(isAborted, ms...)
			err = ch.TxRollback()
			continue
		}
		v.commitWhole(ms)
		if err = ch.TxCommit(); err == nil {
			v.confirm(ms...)
		}
	}
	return err
}

// idMemory is well within the time for which a queue remembers an id by default.
const idMemory = 2 * time.Minute

// publishWithIDs sends unconfirmed messages again, and sends new messages with the id of an earlier
// one, which the queue must drop.
func publishWithIDs(v *visit) error {
	ch, err := v.confirmingChannel()
	if err != nil {
		return err
	}
	isConfirmed := func(m, idOf *message) (ok bool) {
		var answer *amqp.DeferredConfirmation
		if answer, err = v.post(ch, m, strconv.Itoa(idOf.number)); err == nil {
			ok, err = answer.WaitContext(v.ctx)
		}
		return ok
	}
	for err == nil && v.goesOn() {
		if len(v.unconfirmed) == 0 || !v.remembers(v.unconfirmed[0]) || v.unconfirmed[0].misfit {
			v.unconfirmed = []*message{v.compose()}
		}
		m := v.unconfirmed[0]
		if !isConfirmed(m, m) {
			continue
		}
		v.confirm(m)
		v.unconfirmed = nil
		for range v.rand.IntN(8) {
			if twin := v.compose(); isConfirmed(twin, m) && (v.remembers(m) || v.isWaiting(m)) {
				v.hide(&objection{"twice", "it has the id of " + strconv.Itoa(m.number)}, twin)
			}
			sleep(v.ctx, between(v.rand, 0, 5*time.Millisecond))
		}
	}
	return err
}

// remembers reports whether the queue must still know the id of a message for its age alone.
func (v *visit) remembers(m *message) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.flow.has("dedup") && time.Since(m.sent) < idMemory && !v.wasSkewed(m.sent)
}

// isWaiting reports whether a confirmed message must still be in its queue.
func (v *visit) isWaiting(m *message) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	mayBeOnItsWay := v.hadRival(m.sent, func(r *visit) bool { return r.kind.noAck })
	return !mayBeOnItsWay && !v.flow.hasDeadLetters() && !v.flow.mayBePurged(m) && !v.flow.queue.receipt(m).handled
}

// worker answers deliveries on one channel.
type worker struct {
	*visit
	ch    *amqp.Channel
	acked []*message // the broker has not confirmed these acknowledgements
}

func (v *visit) worker() (*worker, error) {
	ch, err := v.channel()
	return &worker{visit: v, ch: ch}, err
}

func (w *worker) answer(d amqp.Delivery) error {
	m := w.take(d.Body, !d.Redelivered)
	if w.from == w.flow.deadQueue() {
		w.checkLetter(m, d.Headers["x-last-death-reason"])
	}
	w.checkUserID(d.UserId)
	if _, isTyped := d.Headers[typedHeader].(int32); isTyped {
		w.note("", "%s: %d has a copied envelope", w.name, m.number)
	}
	switch w.work(m) {
	case giveBack:
		return d.Nack(false, true)
	case fail:
		return d.Reject(true)
	case reject:
		return d.Reject(false)
	}
	w.acked = append(w.acked, m)
	return d.Ack(false)
}

// confirmAcks calls a method whose reply covers the acknowledgements so far.
func (w *worker) confirmAcks(call func() error) error {
	if err := call(); err != nil {
		return err
	}
	w.settle(w.acked...)
	w.acked = nil
	return nil
}

func (w *worker) passBarrier() error {
	return w.ch.ExchangeDeclarePassive(barrier, "direct", true, false, false, false, nil)
}

// consume calls after for each delivery that it has answered.
func (w *worker) consume(after func() error) error {
	w.prefetch = pick(w.rand, 1, 1, 8, 100)
	if err := w.ch.Qos(w.prefetch, 0, false); err != nil {
		return err
	}
	deliveries, err := w.ch.Consume(w.from, "", false, false, false, false, nil)
	if err != nil {
		return err
	}
	for {
		if err := w.answerNext(deliveries); err != nil {
			return err
		}
		if err := after(); err != nil {
			return err
		}
	}
}

func (w *worker) answerNext(deliveries <-chan amqp.Delivery) error {
	stop := w.watchWaiting()
	d, isOpen := <-deliveries
	if stop(); !isOpen {
		return errors.New("the consumer has ended")
	}
	return w.answer(d)
}

func consume(v *visit) error {
	w, err := v.worker()
	if err != nil {
		return err
	}
	return w.consume(func() error {
		if v.rand.IntN(4) > 0 {
			return nil
		}
		return w.confirmAcks(w.passBarrier)
	})
}

func consumeInTransactions(v *visit) error {
	w, err := v.worker()
	if err == nil {
		err = w.ch.Tx()
	}
	if err != nil {
		return err
	}
	return w.consume(func() error { return w.confirmAcks(w.ch.TxCommit) })
}

func get(v *visit) error {
	w, err := v.worker()
	for err == nil && v.ctx.Err() == nil {
		d, ok, err := w.ch.Get(v.from, false)
		switch {
		case err == nil && ok:
			err = w.answer(d)
		case err == nil && v.goesOn():
			err = w.confirmAcks(w.passBarrier)
		}
		if err != nil {
			return err
		}
	}
	return err
}
