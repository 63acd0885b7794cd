package history

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/sim"
)

// takesLetters is false for a queue that can be full, because nobody counts what delay queues keep.
func takesLetters(f *flow) bool { return f.isQueue && !f.has("reject") }

// publishToDelayQueues delays messages as Laravel and Symfony do. Before each message it declares a
// queue with a TTL, an x-expires of twice that, and the flow as its dead-letter target.
func publishToDelayQueues(v *visit) error {
	ch, err := v.confirmingChannel()
	for err == nil && v.goesOn() {
		err = v.delayByQueue(ch, pick(v.rand, 200*time.Millisecond, time.Second, 3*time.Second))
	}
	return err
}

func (v *visit) delayByQueue(ch *amqp.Channel, ttl time.Duration) error {
	name, declared := fmt.Sprintf("delay-%s-%v", v.flow.name, ttl), time.Now()
	args := amqp.Table{"x-message-ttl": ttl.Milliseconds(), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": v.flow.name}
	if !v.script.has("clock") { // a jump can put the queue's deadline before the message's
		args["x-expires"] = 2 * ttl.Milliseconds()
	}
	if _, err := ch.QueueDeclare(name, true, false, false, false, args); err != nil {
		return err
	}
	m := v.compose()
	v.mu.Lock()
	m.delay = ttl - time.Millisecond // a timestamp is rounded down
	v.mu.Unlock()
	answer, err := ch.PublishWithDeferredConfirm("", name, false, false, amqp.Publishing{DeliveryMode: deliveryMode(m.transient), Body: m.body()})
	if err != nil {
		return err
	}
	ok, err := answer.WaitContext(v.ctx)
	if ok && time.Since(declared) < 2*ttl { // a later message may have found no queue
		v.confirm(m)
	}
	return err
}

func TestDelayQueuesLoseNothingInAStall(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	steps := mustParse(t, "for 14s; queue a; write a amqp-ttl; write a amqp-ttl; read a amqp; 4s+8s pause n1")
	for _, nodes := range []int{1, 3} {
		if o := (history{1, nodes, steps}).run(t.Context()); o.rule != "" || !strings.Contains(o.log, "read-a-amqp-1: got ") {
			t.Error(o)
		}
	}
}
