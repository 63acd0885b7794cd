package history

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// The flows have their bindings before any client comes, so no message of theirs meets a node that
// has not heard of its route yet.

// bindElsewhere binds a new queue through another node while a node hears nothing, and publishes
// through that node as soon as the binding is answered.
func bindElsewhere(w *world, b *harness.Broker, hold time.Duration) {
	queue := fmt.Sprintf("bound-%08x", rand.Uint32())
	err := within(2*probeLimit, func(ctx context.Context) error {
		lagging, sound := w.operator(ctx), w.operator(ctx)
		lagging.node, sound.node = b, w.after(b, 1)
		publisher, err := lagging.confirmingChannel()
		binder, unknown := sound.channel()
		if err = errors.Join(err, unknown); err != nil {
			return err
		}
		if _, err = publisher.QueueDeclare(queue, true, false, false, false, nil); err != nil {
			return err
		}
		for _, other := range otherNodes(w, b) {
			heal := other.Cut(b.Host())
			defer heal()
			time.AfterFunc(hold, heal)
		}
		if err := binder.QueueBind(queue, queue, barrier, false, nil); err != nil {
			return err
		}
		answer, err := publisher.PublishWithDeferredConfirm(barrier, queue, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent})
		if err != nil {
			return err
		}
		if ok, err := answer.WaitContext(ctx); !ok {
			return errors.Join(errors.New("no confirm"), err)
		}
		return nil
	})
	w.note("", "%s is bound, and has a message from %s: %v", queue, b.Name, err)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.judges(checkRouted, err != nil) {
		w.lastChecks = append(w.lastChecks, func() { w.checkHasOne(queue) })
	}
}

func (w *world) checkHasOne(queue string) {
	w.await("lost", resumeLimit, queue+" has its message", func() error { return w.checkShows(queue, "1 ready") })
}
