package history

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// Most workers end by dropping their connection, which takes all their state with it. The workers of
// this file leave in order, right after their last answers, and keep the connection.

// consumeInTurns takes a few messages with each consumer. It then cancels the consumer and keeps the
// channel, or closes the channel and opens the next.
func consumeInTurns(v *visit) error {
	v.renumbers = v.rand.IntN(2) == 0
	conn, err := v.connection()
	w := &worker{visit: v}
	for err == nil {
		if w.ch == nil {
			if w.ch, err = conn.Channel(); err != nil {
				if refusal, is := errors.AsType[*amqp.Error](err); is && refusal.Server && refusal.Code == amqp.ChannelError {
					v.wrong("fatal", "%s has no channel open, and gets %v", v.name, err)
				}
				return err
			}
		}
		// The other workers must get what this one no longer asks for, however long it rests.
		if err = w.takeTurn(); err == nil && !sleep(v.ctx, pick(v.rand, 0, 0, v.pause(), v.pause(), promptLimit+time.Second)) {
			return nil
		}
	}
	return err
}

func (w *worker) takeTurn() error {
	const tag = "turn"
	if err := w.ch.Qos(pick(w.rand, 1, 8, 100), 0, false); err != nil {
		return err
	}
	deliveries, err := w.ch.Consume(w.from, tag, false, false, false, false, nil)
	for left := w.rand.IntN(pick(w.rand, 4, 4, 2*fastAfter)); err == nil && left > 0; left-- {
		w.isLeaving = left == 1
		err = w.answerNext(deliveries)
	}
	if w.isLeaving = false; err != nil {
		return err
	}
	// A close fails the unread deliveries, and a subscription's pauses would soon exceed promptLimit.
	if w.rand.IntN(3) == 0 && !w.flow.isSubscription() {
		err, w.ch, w.acked = w.ch.Close(), nil, nil
		w.note("", "%s: has closed its channel: %v", w.name, err)
		return err
	}
	if err := w.ch.Cancel(tag, false); err != nil {
		return err
	}
	w.note("", "%s: has cancelled its consumer", w.name)
	for d := range deliveries { // these were under way, and the channel still holds them
		if err := w.answer(d); err != nil {
			return err
		}
	}
	return w.confirmAcks(w.passBarrier)
}

// In the scene "leave", a subscriber rejects all messages of its own queue, and at once does
// something that deletes the queue. Each rejection was sent first, so it must make a dead letter.

// departure is one way to do that.
type departure struct {
	autoDelete, exclusive bool
	leave                 func(conn *amqp.Connection, ch *amqp.Channel, queue string) error
}

func closeConnection(conn *amqp.Connection, _ *amqp.Channel, _ string) error { return conn.Close() }

// A consumer's tag is the name of its queue.
var departures = map[string]departure{
	"a cancel":            {autoDelete: true, leave: func(_ *amqp.Connection, ch *amqp.Channel, queue string) error { return ch.Cancel(queue, false) }},
	"a closed channel":    {autoDelete: true, leave: func(_ *amqp.Connection, ch *amqp.Channel, _ string) error { return ch.Close() }},
	"a closed connection": {autoDelete: true, leave: closeConnection},
	"the owner's end":     {exclusive: true, leave: closeConnection},
	"a deletion": {leave: func(_ *amqp.Connection, ch *amqp.Channel, queue string) error {
		_, err := ch.QueueDelete(queue, false, false, false)
		return err
	}},
}

func rejectAndLeave(s scene, hold time.Duration) {
	ways := some(s.newRand(s.name), departures)[:3]
	for i, way := range ways {
		queue, count := fmt.Sprint(s.name, "-", i), 1+rand.IntN(12)
		s.tryOnce("lost", checkLeft, fmt.Sprintf("%d rejections before %s", count, way), func(v *visit) error {
			if err := departures[way].play(v, queue, count); err != nil {
				return err
			}
			return awaitLetters(v, queue+"-dead", count)
		})
		if !departures[way].exclusive {
			s.remove(queue)
		}
		s.remove(queue + "-dead")
		time.Sleep(rand.N(hold/time.Duration(len(ways)) + 1))
	}
}

func (d departure) play(v *visit, queue string, count int) error {
	conn, err := v.connection()
	if err != nil {
		return err
	}
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	_, errDead := ch.QueueDeclare(queue+"-dead", true, false, false, false, nil)
	_, err = ch.QueueDeclare(queue, !d.exclusive, d.autoDelete, d.exclusive, false, lettersTo(queue+"-dead"))
	for range count {
		err = errors.Join(err, ch.Publish("", queue, false, false, amqp.Publishing{DeliveryMode: deliveryMode(v.drawsTransient())}))
	}
	deliveries, errConsume := ch.Consume(queue, queue, false, false, false, false, nil)
	if err = errors.Join(errDead, err, errConsume); err != nil {
		return err
	}
	var tags []uint64
	for len(tags) < count {
		delivery, isOpen := <-deliveries
		if !isOpen {
			return errors.New("the consumer has ended")
		}
		tags = append(tags, delivery.DeliveryTag)
	}
	if v.rand.IntN(3) == 0 {
		err, tags = ch.Nack(0, true, false), nil
	}
	for _, tag := range tags {
		err = errors.Join(err, ch.Reject(tag, false))
	}
	return errors.Join(err, d.leave(conn, ch, queue))
}

func lettersTo(queue string) amqp.Table {
	return amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue}
}

func awaitLetters(v *visit, queue string, count int) error {
	ch, err := v.channel()
	if err != nil {
		return err
	}
	waiting, cancel := context.WithTimeout(v.ctx, promptLimit)
	defer cancel()
	for {
		q, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
		if err != nil || q.Messages == count {
			return err
		}
		if !sleep(waiting, 200*time.Millisecond) {
			return fmt.Errorf("%s has %d dead letters", queue, q.Messages)
		}
	}
}
