package history

import (
	"context"
	"fmt"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// In the scene "both", two publishers and the worker of a queue keep changing sides, while `polylog
// import rabbitmq -follow -both` runs. The queue has a vhost of its own, because the command would
// mirror the flows too.

type joinedQueue struct{ *migration }

func joinBothSides(s scene, hold time.Duration) {
	q := joinedQueue{s.startOldBroker()}
	q.mustAtOld("vhost", "add", s.name)
	defer q.follow("import rabbitmq http://" + q.old.HTTP + " -follow -both -vhosts " + s.name)()
	stopPublishers := s.inBackground(2, func(ctx context.Context, i int) { q.keepPublishing(ctx, []side{here, there}[i]) })
	worker := q.newMember()
	at := pick(worker.rand, here, there)
	for end, stays := time.Now().Add(hold), 0; stays < 2 || time.Now().Before(end); stays++ {
		q.retryAt(at, "lost", "messages cross to the worker", worker, func(v *visit) error { return q.workAWhile(v, at) })
		at = at.other()
	}
	stopPublishers()
	q.retryAt(at, "lost", "the worker has all messages", worker, func(v *visit) error { return q.workOff(v, at) })
	s.judged(checkCrossed)
	s.mu.Lock()
	defer s.mu.Unlock()
	// Requeued messages would keep their claims.
	s.lastChecks = append(s.lastChecks, func() { s.repeat("vhost delete " + s.name) })
}

func (q joinedQueue) newMember() *client {
	c := q.newClient()
	c.vhost = q.name
	return c
}

// open declares the queue, because a broker confirms a message that no queue takes.
func (q joinedQueue) open(v *visit) (*amqp.Channel, error) {
	ch, err := v.confirmingChannel()
	if err == nil {
		_, err = ch.QueueDeclare(q.name, true, false, false, false, nil)
	}
	return ch, err
}

func (q joinedQueue) keepPublishing(ctx context.Context, at side) {
	for c := q.newMember(); sleep(ctx, 200*time.Millisecond); at = at.other() {
		visiting, cancel := context.WithTimeout(ctx, between(c.rand, time.Second, 4*time.Second))
		q.note("", "%s: a publisher leaves %s: %v", q.name, at, q.publish(q.direct(c.newVisit(visiting), at), at))
		cancel()
	}
}

func (q joinedQueue) publish(v *visit, at side) error {
	ch, err := q.open(v)
	for err == nil && sleep(v.ctx, between(v.rand, 0, pick(v.rand, 0, time.Second))) {
		p := q.newParcel(at)
		answer, err := ch.PublishWithDeferredConfirm("", q.name, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: p.body()})
		if err != nil {
			return err
		}
		if ok, _ := answer.WaitContext(v.ctx); ok {
			q.confirmParcel(p)
		}
	}
	return err
}

// workAWhile returns after a few messages of the other side, so that more may be crossing.
func (q joinedQueue) workAWhile(v *visit, at side) error {
	left := 1 + v.rand.IntN(8)
	return q.work(v, at, func(p *parcel) bool {
		if p.from != at {
			left--
		}
		return left == 0
	})
}

// workOff returns nil when the worker has got all confirmed messages.
func (q joinedQueue) workOff(v *visit, at side) error {
	missing := func() []int {
		q.mu.Lock()
		defer q.mu.Unlock()
		return unhandled(q.parcels)
	}
	if len(missing()) == 0 {
		return nil
	}
	if err := q.work(v, at, func(*parcel) bool { return len(missing()) == 0 }); err != nil {
		return fmt.Errorf("%v are missing: %w", missing(), err)
	}
	return nil
}

// work waits until each acknowledgement is on disk, so a change of sides explains no repeat.
func (q joinedQueue) work(v *visit, at side, isLast func(*parcel) bool) error {
	ch, err := q.open(v)
	if err != nil {
		return err
	}
	deliveries, err := ch.Consume(q.name, "", false, false, false, false, nil)
	if err != nil {
		return err
	}
	for d := range deliveries {
		p := q.handle(d.Body, at)
		if err := d.Ack(false); err != nil {
			return err
		}
		if err := ch.ExchangeDeclarePassive(barrier, "direct", true, false, false, false, nil); err != nil || isLast(p) {
			return err
		}
	}
	return amqp.ErrClosed
}

// handle lets the fault of any node excuse a repeat, because the scene does not see which
// connections of the command have held the message.
func (q joinedQueue) handle(body []byte, at side) *parcel {
	q.mu.Lock()
	defer q.mu.Unlock()
	p := q.parcelOf(body)
	q.note("", "%s: the worker gets %d %s", q.name, p.number, at)
	if q.judges(checkCarried, p.isHandled && q.wasUnhealed(p.sent)) && p.isHandled {
		q.wrong("twice", "the worker of %s gets %d again, and no fault explains that", q.name, p.number)
	}
	p.isHandled = true
	return p
}
