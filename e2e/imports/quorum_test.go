package imports_test

import (
	"errors"
	"strconv"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// RabbitMQ counts each return to a quorum queue, and drops a message that is over the delivery
// limit. A Polylog as the source shows a return too: wantNumbered would find the header
// x-delivery-count, and wantNeverDelivered the flag redelivered.

func quorumWithLimit(limit int32) amqp.Table {
	return amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": limit}
}

// wantNeverDelivered takes the messages from to to-1, which are all that the queue has.
func (s rabbitSide) wantNeverDelivered(queue string, from, to int) {
	s.t.Helper()
	ch := s.channel()
	if n := client.Ready(s.t, ch, queue); n != to-from {
		s.t.Fatalf("%s has %d messages, want %d", queue, n, to-from)
	}
	deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
	must(s.t, err)
	for i := from; i < to; i++ {
		d := client.Next(s.t, deliveries)
		if string(d.Body) != strconv.Itoa(i) || d.Redelivered {
			s.t.Fatalf("message %d of %s is %q, redelivered: %t", i, queue, d.Body, d.Redelivered)
		}
		must(s.t, d.Ack(false))
	}
	must(s.t, ch.Close())
}

func TestAnImportReturnsNothingToAQuorumQueue(t *testing.T) {
	t.Parallel()
	source := harness.Start(t, harness.Options{Alone: true})
	importReturnsNothing(t, rabbitSide{t, source.AMQP, source.HTTP})
}

func TestRealRabbitMQMovesInWithoutReturns(t *testing.T) {
	there, _ := startSourceRabbitMQ(t)
	importReturnsNothing(t, there)
}

func importReturnsNothing(t *testing.T, there rabbitSide) {
	b := harness.Start(t, harness.Options{Args: []string{"--set", "amqp.message_max=64KiB"}})
	here := rabbitSide{t, b.AMQP, b.HTTP}
	queues := map[string]amqp.Table{"large": quorumWithLimit(0), "full": quorumWithLimit(0), "long": quorumWithLimit(1), "heavy": quorumWithLimit(1)}
	ch := there.furnish(queues)
	local := here.furnish(queues)
	here.put("permissions/shop/guest", `{"configure":".*","write":".*","read":".*"}`)
	for queue, limit := range map[string]string{"full": `"max-length": 3`, "long": `"max-length": 2500`, "heavy": `"max-length-bytes": 100`} {
		here.put("policies/shop/"+queue, `{"pattern": "^`+queue+`$", "definition": {"overflow": "reject-publish", `+limit+`}}`)
	}
	large := amqp.Publishing{Body: make([]byte, 100<<10)}
	must(t, errors.Join(ch.Publish("", "large", false, false, large), publishNumbered(ch, "large", 0, 5)))
	must(t, errors.Join(publishNumbered(ch, "heavy", 0, 1), ch.Publish("", "heavy", false, false, large), publishNumbered(ch, "heavy", 1, 300)))
	must(t, errors.Join(publishNumbered(ch, "full", 0, 20), publishNumbered(ch, "long", 0, 3000)))

	// Ctrl-C ends the wait for room, and then -patience does.
	line := "rabbitmq http://mover:" + sourcePassword + "@" + there.http + " -definitions=false -read-by 0-9-1"
	follower := startImport(t, b, line+" -follow")
	client.AwaitReady(t, local, "large", 6)
	client.AwaitReady(t, local, "full", 3)
	client.AwaitReady(t, local, "long", 2500)
	await(t, "the follower", func() error { return follower.says("'heavy' in vhost 'shop': the queue is at its length limit") })
	follower.cancel()
	follower.ends(t, 0, "'large' in vhost 'shop' has a message over amqp.message_max", "'full' in vhost 'shop' has a delivery limit of 0")
	heavy := client.Ready(t, local, "heavy")
	for range 2 {
		importSays(t, b, line+" -patience 0s", 1, "has left 3 objects", "left: queue 'full' in vhost 'shop': the queue is at its length limit here")
	}
	client.AwaitReady(t, local, "heavy", heavy)
	there.wantNeverDelivered("heavy", heavy-1, 300)
	there.wantNeverDelivered("long", 2500, 3000)
	here.wantNumbered("long", 0, 2500, nil)
	if d, _, err := local.Get("large", true); err != nil || len(d.Body) != len(large.Body) {
		t.Fatalf("the large message has %d bytes: %v", len(d.Body), err)
	}
	here.wantNumbered("large", 0, 5, nil)

	// The rest comes as consumers make room.
	follower = startImport(t, b, line+" -follow -queues full")
	here.wantNumbered("full", 0, 9, nil)
	follower.cancel()
	follower.ends(t, 0)
	there.wantNeverDelivered("full", 20-client.Ready(t, ch, "full"), 20)
}

// A message that is held when the command dies goes back. That must cost at most one of a queue.
func TestRealRabbitMQMovesInAtTheDeliveryLimitUnderKills(t *testing.T) {
	there, _ := startSourceRabbitMQ(t)
	b := harness.Start(t, harness.Options{})
	const n, kills = 6000, 3
	ch := there.furnish(map[string]amqp.Table{"zero": {"x-queue-type": "quorum"}, "one": quorumWithLimit(1)})
	there.put("policies/shop/zero", `{"pattern": "^zero$", "definition": {"delivery-limit": 0}}`)
	line := "rabbitmq http://mover:" + sourcePassword + "@" + there.http
	importSays(t, b, line, 0)
	must(t, errors.Join(publishNumbered(ch, "zero", 0, n), publishNumbered(ch, "one", 0, n)))
	line += " -definitions=false -read-by 0-9-1"
	for range kills {
		before := client.Ready(t, ch, "zero")
		kill := spawnImport(t, b, line)
		await(t, "the import", func() error {
			if client.Ready(t, ch, "zero") > before-3 {
				return errors.New("it has not begun")
			}
			return nil
		})
		must(t, b.Kill())
		kill()
		must(t, b.Start())
	}
	last := startImport(t, b, line+" -finish")
	must(t, harness.Await(10*patience, "the rest", func() error { return last.says("STATE") }))
	last.ends(t, 0)
	if last.says("unacknowledged") == nil {
		t.Errorf("the command warns of messages that nobody holds:\n%s", &last.out)
	}
	local := rabbitSide{t, b.AMQP, b.HTTP}.channel()
	for _, queue := range []string{"zero", "one"} {
		count, seen := client.Ready(t, local, queue), map[string]bool{}
		deliveries, err := local.Consume(queue, "", true, false, false, false, nil)
		must(t, err)
		for range count {
			seen[string(client.Next(t, deliveries).Body)] = true
		}
		if t.Logf("%s has %d of %d messages", queue, len(seen), n); len(seen) < n-kills {
			t.Errorf("%d kills have cost more than one message each", kills)
		}
	}
	t.Log(&last.out)
}
