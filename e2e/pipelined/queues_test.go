package pipelined

import (
	"fmt"
	"slices"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// held is how many messages the client of a play has got and not settled when its sequence begins.
// One more is ready in the queue.
const held = 4

// queues is what both versions of AMQP play on. The exchange in feeds the queue work, whose dead
// letters go through the exchange dlx to the queue dead. A second client sets them up, and looks at
// them afterwards.
type queues struct {
	t                   *testing.T
	conn                *amqp.Connection
	in, work, dlx, dead string
}

// newQueues declares all but the queue work, which may have to be the player's own.
func newQueues(t *testing.T, p play) *queues {
	t.Helper()
	conn, err := client.ConnectAMQP(p.address)
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	q := &queues{t, conn, p.prefix + ".in", p.prefix + ".work", p.prefix + ".dlx", p.prefix + ".dead"}
	ch := client.OpenChannel(t, conn)
	must(t, ch.ExchangeDeclare(q.in, "fanout", true, false, false, true, nil))
	must(t, ch.ExchangeDeclare(q.dlx, "fanout", true, false, false, true, nil))
	client.Declare(t, ch, q.dead, nil)
	must(t, ch.QueueBind(q.dead, "", q.dlx, false, nil))
	return q
}

// arguments returns those of the queue work. One more message overflows the queue with drop-head,
// and fills the one with reject-publish.
func (q *queues) arguments(kind string) amqp.Table {
	args := amqp.Table{"x-dead-letter-exchange": q.dlx}
	switch kind {
	case "quorum":
		args["x-queue-type"] = kind
	case "drop-head":
		args["x-max-length"] = int32(1)
	case "reject-publish":
		args["x-max-length"], args["x-overflow"] = int32(2), kind
	}
	return args
}

// isAutoDelete includes drop-head, whose dead letters must be made before the queue goes.
func isAutoDelete(kind string) bool { return kind == "auto-delete" || kind == "drop-head" }

// count returns how many messages are ready, or "gone".
func (q *queues) count(name string) string {
	ch := client.OpenChannel(q.t, q.conn)
	defer ch.Close()
	state, err := ch.QueueDeclarePassive(name, false, false, false, false, nil)
	if refusal, ok := err.(*amqp.Error); ok && refusal.Code == amqp.NotFound {
		return "gone"
	} else if err != nil {
		return err.Error()
	}
	return fmt.Sprint(state.Messages)
}

// peerPatience is how long a peer may take to finish the work of a connection that has ended.
const peerPatience = 5 * time.Second

// inspect adds the messages of both queues to an outcome, and deletes the queues. The order of dead
// letters is left out, because a length limit drops messages when the queue is next looked at.
func (q *queues) inspect(p play, o outcome) {
	q.t.Helper()
	for _, part := range []string{"work", "dead"} {
		name := p.prefix + "." + part
		if want := p.expected[part]; want != nil {
			_ = harness.Await(peerPatience, name, func() error { // the comparison tells
				if q.count(name) != want[0] {
					return fmt.Errorf("it does not have %s", want[0])
				}
				return nil
			})
		}
		if o.add(part, q.count(name)); o[part][0] == "gone" {
			continue
		}
		ch := client.OpenChannel(q.t, q.conn)
		for {
			d, ok, err := ch.Get(name, true)
			if must(q.t, err); !ok {
				break
			}
			o.add(part, string(d.Body))
		}
		_, err := ch.QueueDelete(name, false, false, false)
		must(q.t, err)
	}
	slices.Sort(o["dead"][1:])
}

// settlements returns how many of the requests so far have settled a message.
func settlements(s sequence, names ...string) (n int) {
	for _, request := range s.requests {
		if slices.Contains(names, request) {
			n++
		}
	}
	return n
}
