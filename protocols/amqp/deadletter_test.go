package amqp

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

// lettersTo returns the arguments of a queue that dead-letters straight to another one.
func lettersTo(queue string, more client.Table) client.Table {
	args := client.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue}
	maps.Copy(args, more)
	return args
}

func (q timedQueue) declareWith(name string, args client.Table) {
	q.t.Helper()
	_, err := q.QueueDeclare(name, true, false, false, false, args)
	q.check(err)
}

// takeAll empties a queue, and checks the bodies.
func (q timedQueue) takeAll(name string, want ...string) (all []client.Delivery) {
	q.t.Helper()
	var bodies []string
	for {
		d, ok, err := q.Get(name, true)
		if q.check(err); !ok {
			break
		}
		all, bodies = append(all, d), append(bodies, string(d.Body))
	}
	if !slices.Equal(bodies, want) {
		q.t.Fatalf("queue %s had %q, want %q", name, bodies, want)
	}
	return all
}

// deathsOf returns queue, reason and count of each entry of x-death.
func deathsOf(d client.Delivery) (all []any) {
	for _, entry := range d.Headers["x-death"].([]any) {
		e := entry.(client.Table)
		all = append(all, e["queue"], e["reason"], int(e["count"].(int64)))
	}
	return all
}

func expectDeaths(t *testing.T, d client.Delivery, want ...any) {
	t.Helper()
	if got := deathsOf(d); !slices.Equal(got, want) {
		t.Errorf("x-death of %s has %v, want %v", d.Body, got, want)
	}
}

func TestADeadLetterTellsItsHistoryAndKeepsTheRest(t *testing.T) {
	t.Parallel()
	for key, args := range map[string]client.Table{
		"first": {"x-dead-letter-exchange": "dlx"},
		"new":   {"x-dead-letter-exchange": "dlx", "x-dead-letter-routing-key": "new"},
	} {
		withTimedQueue(t, args, func(q timedQueue) {
			q.check(q.ExchangeDeclare("dlx", "direct", true, false, true, false, nil)) // internal
			for queue, key := range map[string]string{"dead": key, "copies": "copy"} {
				q.declareWith(queue, nil)
				q.check(q.QueueBind(queue, key, "dlx", false, nil))
			}
			q.check(q.QueueBind("q", "first", "amq.direct", false, nil))
			q.check(q.Publish("amq.direct", "first", false, false, client.Publishing{
				Body: []byte("m"), Expiration: "60000", MessageId: "id", Priority: 3, DeliveryMode: 2,
				Headers: client.Table{"own": int16(7), "CC": []any{"copy"}, "BCC": []any{"secret"}, "x-death": "no array"},
			}))
			q.check(q.expectGet("m", 0).Reject(false))
			want := client.Table{
				"own": int16(7), "CC": []any{"copy"},
				"x-death": []any{client.Table{
					"count": int64(1), "reason": "rejected", "queue": "q", "time": time.Unix(time.Now().Unix(), 0),
					"exchange": "amq.direct", "routing-keys": []any{"first", "copy"}, "original-expiration": "60000",
				}},
				"x-first-death-reason": "rejected", "x-first-death-queue": "q", "x-first-death-exchange": "amq.direct",
				"x-last-death-reason": "rejected", "x-last-death-queue": "q", "x-last-death-exchange": "amq.direct",
			}
			if key == "first" {
				q.takeAll("copies", "m")
			}
			q.takeAll("copies")
			d := q.takeAll("dead", "m")[0]
			if !reflect.DeepEqual(d.Headers, want) {
				q.t.Errorf("the headers are\n%v, want\n%v", d.Headers, want)
			}
			if d.Exchange != "dlx" || d.RoutingKey != key || d.Expiration != "" || d.MessageId != "id" || d.Priority != 3 || d.DeliveryMode != 2 || d.Redelivered {
				q.t.Errorf("the dead letter is %+v", d)
			}
			q.expectCount(0)
		})
	}
}

func TestEveryReasonMakesADeadLetter(t *testing.T) {
	t.Parallel()
	withTimedQueue(t, lettersTo("dead", client.Table{"x-queue-type": "quorum", "x-max-length": 1, "x-delivery-limit": 2}), func(q timedQueue) {
		q.declareWith("dead", nil)
		q.put("maxlen", "")
		q.put("rejected", "")
		q.check(q.expectGet("rejected", 0).Nack(false, false))
		q.put("expired", "10")
		time.Sleep(10 * time.Millisecond)
		q.expectGet("", 0)
		q.put("delivery_limit", "")
		for range 3 {
			q.check(q.expectGet("delivery_limit", 0).Reject(true))
		}
		for _, d := range q.takeAll("dead", "maxlen", "rejected", "expired", "delivery_limit") {
			expectDeaths(q.t, d, "q", string(d.Body), 1)
		}
		q.expectCount(0)
	})
}

func TestARetryLoopCountsPerQueueAndReason(t *testing.T) {
	t.Parallel()
	withTimedQueue(t, lettersTo("wait", nil), func(q timedQueue) {
		q.declareWith("wait", lettersTo("q", client.Table{"x-message-ttl": 100}))
		q.put("m", "")
		time.Sleep(time.Second) // the TTL counts from the arrival in "wait"
		for range 3 {
			q.check(q.expectGet("m", 0).Reject(false))
			q.declareWith("wait", lettersTo("q", client.Table{"x-message-ttl": 100}))
			q.expectCount(0)
			time.Sleep(100 * time.Millisecond)
			q.takeAll("wait")
		}
		d := q.expectGet("m", 0)
		expectDeaths(q.t, d, "wait", "expired", 3, "q", "rejected", 3)
		if d.Headers["x-first-death-queue"] != "q" || d.Headers["x-last-death-queue"] != "wait" {
			q.t.Errorf("the headers are %v", d.Headers)
		}
	})
}

func TestACycleWithoutARejectionEnds(t *testing.T) {
	t.Parallel()
	withTimedQueue(t, lettersTo("second", client.Table{"x-max-length": 0}), func(q timedQueue) {
		q.declareWith("second", client.Table{"x-max-length": 0, "x-dead-letter-exchange": "amq.fanout"})
		q.declareWith("outside", nil)
		for _, name := range []string{"q", "second", "outside"} {
			q.check(q.QueueBind(name, "", "amq.fanout", false, nil))
		}
		q.put("m", "")
		expectDeaths(q.t, q.takeAll("outside", "m")[0], "second", "maxlen", 1, "q", "maxlen", 1)
	})
}

func TestADeadLetterWithoutATargetIsDropped(t *testing.T) {
	t.Parallel()
	for _, args := range []client.Table{{"x-dead-letter-exchange": "missing"}, lettersTo("missing", nil), lettersTo("__claims", nil)} {
		withTimedQueue(t, args, func(q timedQueue) {
			q.put("m", "")
			q.check(q.expectGet("m", 0).Reject(false))
			//lint:ignore SA1019 clients that are old may use it
			q.check(q.Recover(true))
			q.expectCount(0)
		})
	}
}

func TestATransactionDeadLettersOnlyItsRejects(t *testing.T) {
	t.Parallel()
	b := newBroker(t)
	ch := b.app("dead")
	_, err := ch.QueueDeclare("q", true, false, false, false, lettersTo("dead", nil))
	ch.ok(err)
	put(t, ch.Channel, "q", "acked", "rejected")
	ch.ok(ch.Tx())
	deliveries, err := ch.Consume("q", "", false, false, false, false, nil)
	ch.ok(err)
	first, second := next(t, deliveries), next(t, deliveries)
	ch.ok(errors.Join(first.Reject(false), ch.TxRollback(), first.Ack(false), second.Reject(false)))
	if _, ok, err := ch.Get("dead", true); ok || err != nil {
		t.Fatalf("a dead letter before the commit: %v", err)
	}
	ch.ok(ch.TxCommit())
	after := b.afterPowerCut()
	after.ready("q", 0)
	if d, _, err := after.open().Get("dead", true); err != nil || string(d.Body) != "rejected" || d.MessageCount != 0 {
		t.Errorf("got %q and %d more: %v", d.Body, d.MessageCount, err)
	}
}

func TestBadDeadLetterAndLengthArgumentsAreNamed(t *testing.T) {
	t.Parallel()
	b := newBroker(t)
	for name, values := range map[string][]any{
		"x-dead-letter-exchange":    {42, strings.Repeat("x", 256)},
		"x-dead-letter-routing-key": {42, "without an exchange"},
		"x-dead-letter-strategy":    {"exactly-once"},
		"x-max-length":              {-1, "10", 1.5},
		"x-max-length-bytes":        {-1, true},
		"x-overflow":                {"drop-tail", 1},
	} {
		for _, value := range values {
			_, err := b.open().QueueDeclare("q", true, false, false, false, client.Table{name: value})
			if refusedWith(t, err, wire.PreconditionFailed); !strings.Contains(err.Error(), "'"+name+"'") {
				t.Errorf("%s = %v: %v", name, value, err)
			}
		}
	}
}

func TestBCCKeysRouteDeadLettersAndAreNeverShown(t *testing.T) {
	t.Parallel()
	withTimedQueue(t, client.Table{"x-dead-letter-exchange": "amq.direct", "x-requeue": "tail"}, func(q timedQueue) {
		q.declareWith("second", client.Table{"x-dead-letter-exchange": "amq.topic", "x-dead-letter-strategy": "at-least-once"})
		q.declareWith("third", nil)
		q.check(q.QueueBind("second", "secret", "amq.direct", false, nil))
		q.check(q.Publish("", "q", false, false, client.Publishing{Expiration: "1000", Headers: client.Table{"BCC": []any{"", 7, "secret"}}}))
		get := func(queue string) client.Delivery {
			d, ok, err := q.Get(queue, false)
			if q.check(err); !ok || d.RoutingKey != "q" || strings.Contains(fmt.Sprint(d.Headers), "secret") {
				q.t.Fatalf("queue %s delivered %+v", queue, d)
			}
			stored, err := q.b.topics.Find("/", queue)
			q.check(err)
			chunk, err := q.b.store.Read(stored.Shards[0], 0, 1<<20, nil)
			if q.check(err); strings.Contains(string(chunk.Batches[0].Bytes()), "secret") {
				q.t.Errorf("Kafka's consumers of %s can read the key", queue)
			}
			return d
		}
		q.check(get("q").Reject(true))
		time.Sleep(time.Second)
		q.expectCount(0)
		q.check(get("second").Reject(false)) // the letter is parked
		q.check(q.QueueBind("third", "secret", "amq.topic", false, nil))
		_, err := q.b.queues.NewExpirer().Round(q.t.Context())
		q.check(err)
		get("third")
	})
}
