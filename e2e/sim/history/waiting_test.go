package history

import (
	"context"
	"errors"
	"slices"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// promptLimit is the time within which a waiting consumer gets a ready message, while no fault
// lasts. It is longer than the longest delay of a retry.
const promptLimit = 5 * time.Second

// watchWaiting judges a consumer's wait for its next delivery, until the result is called.
func (v *visit) watchWaiting() (stop func() bool) {
	return time.AfterFunc(promptLimit, func() {
		v.mu.Lock()
		defer v.mu.Unlock()
		f, since := v.flow, time.Now().Add(-promptLimit)
		if v.ctx.Err() != nil || v.from != f.name || v.user == restricted || f.queue.served.After(since) || !v.judges(checkWaiting, v.mayWait(since)) {
			return
		}
		for _, m := range v.messages {
			isReady := m.confirmedAt.Add(m.delay).Before(since) && !m.confirmedAt.IsZero() && !f.mayKeep(m) && !v.wasSkewed(m.sent)
			if isReady && f.queue.isOwed(m) && !f.queue.receipt(m).handled && !f.mayBePurged(m) {
				f.queue.receipt(m).missedBy = v // it is late if it ever comes, and else lost
			}
		}
	}).Stop
}

// mayWait reports whether anything may have held up a queue since a time. The caller holds mu.
func (v *visit) mayWait(since time.Time) bool {
	f, now := v.flow, time.Now()
	isHeld := slices.ContainsFunc(v.clients, func(c *client) bool {
		// A Kafka client that has dropped its connection leaves locks or an open transaction behind.
		return slices.Contains(c.flow.targets(), f) && (c.kind.hasLocks && c.kind.takes || c.kind.transacts)
	})
	// A connection that ends with an unread delivery begins another delay.
	isHeld = isHeld || f.has("retry") && v.hadRival(since)
	return isHeld || f.has(obstacles...) || v.wasTroubled(since) || anyOverlaps(slices.Concat(f.moves, f.pauses, v.losses), since, now)
}

// Each new message and each new consumer wakes a queue, and so hides a wake-up that was lost. In
// a waking, one message becomes ready in a queue where nothing else happens.

// waking prepares a visit before the consumer comes. Its result makes a message ready.
type waking func(v *visit) (wake func() error, err error)

var wakings = map[string]waking{
	"a publish by AMQP":  byProbe("AMQP"),
	"a publish by MQTT":  byProbe("MQTT"),
	"a publish by Kafka": byProbe("Kafka"),
	"a nack":             byHolder(func(ch *amqp.Channel) error { return ch.Nack(0, true, true) }),
	"a closed channel":   byHolder((*amqp.Channel).Close),
}

func byProbe(protocol string) waking {
	return func(v *visit) (func() error, error) { return func() error { return probes[protocol](v) }, nil }
}

func byHolder(giveBack func(*amqp.Channel) error) waking {
	return func(v *visit) (func() error, error) {
		ch, err := v.channel()
		if err == nil {
			err = probes["AMQP"](v)
		}
		for has := false; err == nil && !has; {
			_, has, err = ch.Get(probeQueue, false)
		}
		return func() error { return giveBack(ch) }, err
	}
}

// checkWakings tries two of the wakings, each between any two nodes.
func (w *world) checkWakings() {
	for _, name := range some(w.newRand("wakings"), wakings)[:2] {
		w.await("late", patience, name+" wakes a consumer", func() error {
			return within(4*promptLimit, func(ctx context.Context) error { return w.tryWaking(ctx, name) })
		})
	}
}

func (w *world) tryWaking(ctx context.Context, name string) error {
	consumer, other := w.operator(ctx), w.operator(ctx)
	ch, err := consumer.channel()
	if err != nil {
		return err
	}
	defer ch.Close() // the consumer is gone before the next waking
	if _, err := ch.QueuePurge(probeQueue, false); err != nil {
		return err
	}
	wake, err := wakings[name](other)
	if err != nil {
		return err
	}
	deliveries, err := ch.Consume(probeQueue, "", true, false, false, false, nil)
	time.Sleep(300 * time.Millisecond) // its node finds the queue empty
	if err = errors.Join(err, wake()); err != nil {
		return err
	}
	ready := time.Now()
	select {
	case _, isOpen := <-deliveries:
		if isOpen {
			w.judged(checkWoken)
			return nil
		}
	case <-time.After(promptLimit):
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.judges(checkWoken, w.wasTroubled(ready)) {
			w.wrong("late", "%s on %s has not woken a consumer on %s within %v", name, other.node.Name, consumer.node.Name, promptLimit)
		}
	}
	return errors.New("nothing was delivered")
}
