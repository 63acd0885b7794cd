package history

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// A producer that has been replaced and a node that has been expired may both live on. Nothing
// that they still send may take effect.

var isFenced = &objection{"fenced", "its producer was replaced before it committed"}

// transactAsRivals has two live producers with one transactional id.
func transactAsRivals(v *visit) (err error) {
	opts := []kgo.Opt{kgo.TransactionalID(v.name), kgo.TransactionTimeout(transactionTimeout), kgo.ProducerLinger(0)}
	for err == nil && v.goesOn() {
		err = v.withKafka(func(old *kgo.Client) error {
			return v.withKafka(func(next *kgo.Client) error { return v.replaceProducer(old, next) }, opts...)
		}, opts...)
	}
	return err
}

// replaceProducer starts the next producer while the old one writes. Then both try to commit.
func (v *visit) replaceProducer(old, next *kgo.Client) error {
	write := func() error {
		m := v.compose()
		v.hide(isFenced, m)
		return v.write(old, []*message{m}, func(*message) {})
	}
	if err := old.BeginTransaction(); err != nil {
		return err
	}
	if err := write(); err != nil {
		return err
	}
	started := make(chan error, 1)
	go func() {
		_, _, err := next.ProducerID(v.ctx)
		started <- err
	}()
	for i := 0; i < 8 && write() == nil; i++ {
		sleep(v.ctx, between(v.rand, 0, 2*time.Millisecond))
	}
	if err := <-started; err != nil {
		return err
	}
	v.judged(checkRival)
	v.note("", "%s: the old producer commits: %v", v.name, old.EndTransaction(v.ctx, kgo.TryCommit))
	return v.transactOnce(next)
}

// expiryLimit is how long the fault "expire" waits for the other nodes, which may have faults too.
const expiryLimit = 20 * time.Second

// The bodies of the two messages of that fault.
const ofOldEpoch, afterExpiry = "of the old epoch", "after the expiry"

// expire holds back all that a node sends to the others, with a message to a queue of its own.
// When they have expired the node, they get a second message, which the first must never follow.
func expire(w *world, b *harness.Broker, hold time.Duration) {
	queue := fmt.Sprintf("expiry-%08x", rand.Uint32())
	err := within(expiryLimit, func(ctx context.Context) error {
		stale, sound := w.operator(ctx), w.operator(ctx)
		stale.node, sound.node = b, w.after(b, 1)
		ch, err := stale.confirmingChannel()
		if err != nil {
			return err
		}
		_, err = ch.QueueDeclare(queue, true, false, false, false, nil)
		status, unknown := b.Status()
		if err = errors.Join(err, unknown); err != nil {
			return err
		}
		for _, other := range otherNodes(w, b) {
			defer b.Host().Cut(other)()
		}
		if err := ch.Publish("", queue, false, false, amqp.Publishing{Body: []byte(ofOldEpoch)}); err != nil {
			return err
		}
		defer time.Sleep(hold)
		return sound.publishAfterExpiry(queue, b.Name, status.Epoch)
	})
	w.note("", "%s is expired: %v", b.Name, err)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.judges(checkEpoch, err != nil) {
		w.lastChecks = append(w.lastChecks, func() { w.checkExpiry(queue) })
	}
}

func (v *visit) publishAfterExpiry(queue, node string, epoch uint64) error {
	for isOver := false; !isOver && sleep(v.ctx, 200*time.Millisecond); {
		status, _ := v.node.Status() // it has no members after an error
		for _, m := range status.Members {
			isOver = isOver || m.Name == node && m.Epoch == epoch && !m.Live
		}
	}
	if err := v.ctx.Err(); err != nil {
		return err
	}
	return v.publishConfirmed(queue, afterExpiry)
}

// checkExpiry reads the queue of one such fault, when all faults are over.
func (w *world) checkExpiry(queue string) {
	w.insist(queue+" is read", func(ctx context.Context) error {
		ch, err := w.operator(ctx).channel()
		for last, has := "", true; err == nil && has; {
			var d amqp.Delivery
			if d, has, err = ch.Get(queue, true); has && last == afterExpiry {
				w.wrong("fenced", "%s has stored a message that a node sent before it was expired, after that", queue)
			}
			last = string(d.Body)
		}
		return err
	})
}
