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
func (v *visit) watchWaiting() (stop func()) {
	waiting, cancel := context.WithCancel(v.ctx)
	timer := time.AfterFunc(promptLimit, func() {
		if v.from != v.flow.name || v.user == restricted || !v.flow.isQueue {
			return
		}
		since := time.Now().Add(-promptLimit)
		if !v.judgeWait(waiting, since, false) {
			return
		}
		// Another node's fault may have stalled this one, unless it goes on confirming writes.
		for end := time.Now().Add(promptLimit); time.Now().Before(end) && sleep(waiting, followingTime); {
			if !v.confirms(v.node) {
				v.judges(checkWaiting, true)
				return
			}
		}
		v.judgeWait(waiting, since, true)
	})
	return func() {
		timer.Stop()
		cancel()
	}
}

// judgeWait notes the messages that a consumer has missed since a time. While the cluster has not
// healed, it first needs the proof that the consumer's node takes writes.
func (v *visit) judgeWait(waiting context.Context, since time.Time, hasProof bool) (needsProof bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	f, isUnhealed := v.flow, v.wasUnhealed(since)
	if waiting.Err() != nil || f.queue.served.After(since) {
		return false
	}
	var missed []*receipt
	for _, m := range v.messages {
		isReady := m.confirmedAt.Add(m.delay).Before(since) && !m.confirmedAt.IsZero() && !f.mayKeep(m) && !v.wasSkewed(m.sent)
		if !isReady || !f.queue.isOwed(m) || f.mayBePurged(m) {
			continue
		}
		// The leader releases what is delayed or was held by a lost node, and may have the fault.
		needsLeader := m.delay > 0 || f.has("retry", "single") || v.hadRival(m.sent, anyVisit)
		if r := f.queue.receipt(m); !r.handled && !(isUnhealed && needsLeader) {
			missed = append(missed, r)
		}
	}
	isExcused := v.mayWait(since)
	if !isExcused && isUnhealed && !hasProof && len(missed) > 0 {
		return true
	}
	if v.judges(checkWaiting, isExcused) {
		isAwaited := slices.ContainsFunc(v.clients, func(c *client) bool {
			return c.from == f.deadQueue() && c.current != nil && c.current.began.Before(since) && c.current.ctx.Err() == nil
		})
		for _, r := range missed {
			r.isAwaited = r.isAwaited || isAwaited
			r.missedBy = v // it is late if it ever comes, and else lost
		}
	}
	return false
}

// mayWait reports whether anything may have held up a consumer since a time. The caller holds mu.
func (v *visit) mayWait(since time.Time) bool {
	f, now := v.flow, time.Now()
	isHeld := slices.ContainsFunc(v.clients, func(c *client) bool {
		// A Kafka client that has dropped its connection leaves locks or an open transaction behind.
		return slices.Contains(c.flow.targets(), f) && (c.kind.hasLocks && c.kind.takes || c.kind.transacts)
	})
	// A connection that ends with an unread delivery begins another delay.
	isHeld = isHeld || v.hadRival(since, func(r *visit) bool { return f.has("retry") || r.isLossy || v.wasTroubled(r.node, since) })
	isCold := isTiered(f) && anyOverlaps(v.lostBuckets, since, now)
	return isHeld || isCold || v.isLossy || v.wasTroubled(v.node, since) || anyOverlaps(slices.Concat(f.moves, f.pauses), since, now)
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
		if w.judges(checkWoken, w.wasUnhealed(ready)) {
			w.wrong("late", "%s on %s has not woken a consumer on %s within %v", name, other.node.Name, consumer.node.Name, promptLimit)
		}
	}
	return errors.New("nothing was delivered")
}
