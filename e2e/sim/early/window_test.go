package early

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// window is the time between a message's delivery and its fsync.
type window struct {
	node
	mode       uint8
	consumer   client.Dropper
	deliveries <-chan amqp.Delivery
	delivery   amqp.Delivery // of the message "early"
	other      *amqp.Channel // on another connection, without confirms
}

// action is what happens to the message in the window.
type action struct {
	name string
	args amqp.Table
	// do may wait for the fsync, and fails if the node crashes first.
	do func(*window) error
	// queued and dead are the contents of the queue and its dead-letter queue after the fsync.
	queued, dead []string
}

var (
	theMessage  = []string{"early"}
	bothInOrder = []string{"early", "second"}
	retrying    = amqp.Table{"x-delayed-retry-type": "all", "x-delayed-retry-min": 100}
)

const ttl = 500 * time.Millisecond

var actions = []action{
	{"hold", nil, func(*window) error { return nil }, theMessage, nil},
	{"ack", nil, func(w *window) error { return w.delivery.Ack(false) }, nil, nil},
	{"requeue", nil, (*window).requeue, theMessage, nil},
	{"requeue at the tail", amqp.Table{"x-requeue": "tail"}, (*window).requeue, theMessage, nil},
	{"retry", retrying, (*window).requeue, theMessage, nil},
	{"reject", nil, (*window).reject, nil, theMessage},
	{"reject at least once", amqp.Table{"x-dead-letter-strategy": "at-least-once"}, (*window).reject, nil, theMessage},
	{"requeue and reject", nil, func(w *window) error { return errors.Join(w.requeue(), w.reject()) }, nil, theMessage},
	{"delivery limit", amqp.Table{"x-delivery-limit": 0}, func(w *window) error { return w.delivery.Reject(true) }, nil, theMessage},
	{"expire", amqp.Table{"x-message-ttl": ttl.Milliseconds()}, (*window).disconnectAndPublish, nil, bothInOrder},
	{"expire in a requeue", amqp.Table{"x-message-ttl": ttl.Milliseconds()}, (*window).requeueLate, nil, theMessage},
	{"disconnect", nil, (*window).disconnectAndPublish, bothInOrder, nil},
	{"overflow", nil, overflow("max-length=1"), []string{"second"}, theMessage},
	{"overflow by size", nil, overflow("max-length-bytes=8"), []string{"second"}, theMessage},
	{"purge while held", nil, func(w *window) error { return w.purge(0) }, theMessage, nil},
	{"purge", nil, func(w *window) error { w.disconnect(); return w.purge(1) }, nil, nil},
	{"delete", nil, (*window).deleteQueue, nil, nil},
	{"reject and delete", nil, func(w *window) error { return errors.Join(w.reject(), w.deleteQueue()) }, nil, theMessage},
	{"cut over", nil, func(w *window) error { w.disconnect(); return w.cutOver() }, theMessage, nil},
	{"ack and cut over", nil, func(w *window) error { return errors.Join(w.delivery.Ack(false), w.cutOver()) }, nil, nil},
}

// endings end the window. Without a crash, the fsync completes.
var endings = []struct {
	name, setting string
	mode          uint8
	crash         func(*harness.Broker) error
}{
	{"fsync", "transient", amqp.Transient, nil},
	{"power failure", "transient", amqp.Transient, (*harness.Broker).CutPower},
	{"kill", "all", amqp.Persistent, (*harness.Broker).Kill},
}

func TestActionsBeforeTheFsyncLoseAndRepeatNothing(t *testing.T) {
	t.Parallel()
	for _, ending := range endings {
		t.Run(ending.name, func(t *testing.T) {
			t.Parallel()
			sim.Only(t, seed.Of(t))
			b := startBroker(t, ending.setting)
			for i, a := range actions {
				t.Run(a.name, func(t *testing.T) {
					w := &window{node: node{T: t, broker: b, queue: fmt.Sprint("q", i)}, mode: ending.mode}
					w.play(a, ending.crash)
				})
			}
			client.AwaitNoClaims(t, b)
			client.Must(t, b.Stop())
			if out, status, err := (harness.Command{Args: []string{"check", b.Dir}}).Run(t.Context()); status != 0 || err != nil {
				t.Errorf("polylog check: %v: %s", err, out)
			}
		})
	}
}

func (w *window) play(a action, crash func(*harness.Broker) error) {
	args := amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": w.deadQueue()}
	maps.Copy(args, a.args)
	confirmed := w.open(args)
	done := background(func() error { return a.do(w) })
	time.Sleep(settleTime)
	if len(confirmed) > 0 {
		w.Fatal("the publisher got a response before the fsync")
	}
	if crash == nil {
		w.releaseSyncs()
		w.must(errors.Join(client.Arrival(w.T, confirmed), client.Arrival(w.T, done)))
		w.disconnect()
	} else {
		w.must(crash(w.broker))
		w.releaseSyncs()
		w.must(w.broker.Start())
		client.Arrival(w.T, done)
	}
	w.declare(args) // the action may have deleted the queue, or cut it over
	if err := w.command("move Q -from-group Q-group"); err != nil && !strings.Contains(err.Error(), "is not moved") {
		w.Fatal(err)
	}
	time.Sleep(settleTime)

	ch := w.confirmingChannel()
	queued, dead := w.drain(ch, w.queue), w.drain(ch, w.deadQueue())
	if crash == nil && (!slices.Equal(queued, a.queued) || !slices.Equal(dead, a.dead)) {
		w.Errorf("queued %q and dead-lettered %q, want %q and %q", queued, dead, a.queued, a.dead)
	}
	// A crash may lose the unconfirmed messages, or undo the action.
	all := slices.Sorted(slices.Values(slices.Concat(queued, dead)))
	if len(all) > len(slices.Compact(slices.Clone(all))) || slices.Contains(all, "acked") {
		w.Errorf("a message is repeated: queued %q, dead-lettered %q", queued, dead)
	}
	w.expectNewMessages(ch)
}

// expectNewMessages reuses the offsets of lost messages. No cursor, claim or deletion may hide the
// new ones.
func (w *window) expectNewMessages(ch *amqp.Channel) {
	for _, body := range client.Numbered("new", 3) {
		w.must(w.publish(ch, w.message(body)))
		if got := w.drain(ch, w.queue); !slices.Equal(got, []string{body}) {
			w.Errorf("the queue has %q after the confirm of %q", got, body)
		}
	}
}

// open holds the fsyncs, and has the message "early" delivered. It returns the pending confirm.
func (w *window) open(args amqp.Table) <-chan error {
	w.declare(args)
	w.other, w.consumer = w.channel(), client.DialToDrop(w, w.broker)
	client.Declare(w, w.other, w.deadQueue(), nil)
	w.deliveries = w.consume(client.OpenChannel(w, w.consumer.Connection), w.queue)
	ch := w.confirmingChannel()
	w.must(w.publish(ch, w.message("acked")))
	w.must(client.Next(w, w.deliveries).Ack(false))

	// The log writes acks during an fsync only together with records that are readable early. QoS 0
	// traffic supplies those, so that a crash can preserve any part of the action.
	send := device(0, "devices/")(w.node)
	w.must(send())
	w.holdSyncs()
	go func() {
		for end := time.Now().Add(settleTime); time.Now().Before(end) && send() == nil; {
			time.Sleep(settleTime / 8)
		}
	}()
	confirmed := background(func() error { return w.publish(ch, w.message("early")) })
	select {
	case w.delivery = <-w.deliveries:
	case <-time.After(settleTime):
		w.Fatal("the message was not delivered before its fsync")
	}
	return confirmed
}

// drain empties a queue, and checks the redelivered flag of the message "early".
func (w *window) drain(ch *amqp.Channel, queue string) (bodies []string) {
	for {
		d, ok, err := ch.Get(queue, true)
		w.must(err)
		if !ok {
			return bodies
		}
		if queue == w.queue && string(d.Body) == "early" && !d.Redelivered {
			w.Error("the message is delivered again without the redelivered flag")
		}
		bodies = append(bodies, string(d.Body))
	}
}

func (w *window) deadQueue() string { return w.queue + "-dead" }

func (w *window) message(body string) amqp.Publishing {
	return amqp.Publishing{DeliveryMode: w.mode, Body: []byte(body)}
}

// requeue waits for the redelivery.
func (w *window) requeue() error {
	if err := w.delivery.Nack(false, true); err != nil {
		return err
	}
	if w.delivery = <-w.deliveries; string(w.delivery.Body) != "early" || !w.delivery.Redelivered {
		return fmt.Errorf("the next delivery is %q, with redelivered=%v", w.delivery.Body, w.delivery.Redelivered)
	}
	return nil
}

func (w *window) requeueLate() error {
	time.Sleep(2 * ttl)
	return w.delivery.Nack(false, true)
}

// reactionTime lets the broker handle a request that has no response.
const reactionTime = 200 * time.Millisecond

func (w *window) reject() error {
	defer time.Sleep(reactionTime)
	return w.delivery.Reject(false)
}

func (w *window) disconnect() {
	w.consumer.Drop()
	time.Sleep(reactionTime)
}

func (w *window) disconnectAndPublish() error {
	w.disconnect()
	return w.publish(w.other, w.message("second"))
}

// overflow sets the limit after the delivery, because a queue with a limit delivers nothing early.
func overflow(limit string) func(*window) error {
	return func(w *window) error {
		return errors.Join(w.disconnectAndPublish(), w.command("policy set Q ^Q$ "+limit))
	}
}

func (w *window) purge(want int) error {
	got, err := w.other.QueuePurge(w.queue, false)
	if err == nil && got != want {
		return fmt.Errorf("the purge counted %d messages, want %d", got, want)
	}
	return err
}

func (w *window) deleteQueue() error {
	_, err := w.other.QueueDelete(w.queue, false, false, false)
	return err
}

// cutOver is rolled back by play. The queue then resumes at the offset that the group was given.
func (w *window) cutOver() error { return w.command("move Q -to-group Q-group") }
