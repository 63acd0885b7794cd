package imports_test

import (
	"fmt"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/logstore/seed"
)

const joined = "both sides are joined"

// Each scene uses names of its own, so that all can follow each other on one RabbitMQ.
var scenes = map[string]func(t *testing.T, here, there side){
	"a message is routed once, and its queue flows one way": routedOnce,
	"a refused message waits, and outlives the command":     refusedWaits,
	"a queue in use is not deleted":                         inUseStays,
	"each auto-delete queue is held":                        allAreHeld,
	"callers get answers, and the move ends":                callersAndEnd,
}

func TestBothSidesActAsOne(t *testing.T) {
	t.Parallel()
	for name, scene := range scenes {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			scene(t, startPolylog(t), startPolylog(t))
		})
	}
}

func TestAVhostThatWasCreatedAgainDeletesNothingHere(t *testing.T) {
	t.Parallel()
	here, there := startPolylog(t), startPolylog(t)
	there.declare("orders", nil)
	startJoiner(here, there).says(joined).stop()
	there.delete("orders")
	must(t, there.do(func(ch *amqp.Channel) error { return ch.ExchangeDelete("polylog.joined", false, false) }))

	startJoiner(here, there).says("polylog import forget")
	if output, status := here.run("import", "forget"); status != 0 {
		t.Fatalf("import forget ends with %d: %s", status, output)
	}
	startJoiner(here, there).says(joined)
	here.awaitReady("orders", 0)
	there.awaitReady("orders", 0)
	if output, status := here.run("import", "forget"); status != 1 || !strings.Contains(output, "stop it and any standby") {
		t.Errorf("beside a running copy, import forget ends with %d: %s", status, output)
	}
}

func TestPoliciesFollowTheSourceUntilItIsReset(t *testing.T) {
	t.Parallel()
	here, there := startPolylog(t), startPolylog(t)
	policy := func(s side, args ...string) string {
		output, status := s.run(append([]string{"policy"}, args...)...)
		if status != 0 {
			t.Fatalf("policy %v ends with %d: %s", args, status, output)
		}
		return output
	}
	policy(there, "set", "first", "^a$", "max-length=1")
	policy(there, "set", "second", "^b$", "max-length=1")
	j := startJoiner(here, there).says(joined)
	policy(there, "clear", "first")
	j.says("deleted from the policies here")

	must(t, there.do(func(ch *amqp.Channel) error { return ch.ExchangeDelete("polylog.joined", false, false) }))
	policy(there, "clear", "second")
	j.says("no longer followed")
	if listed := policy(here, "list"); strings.Contains(listed, "first") || !strings.Contains(listed, "second") {
		t.Errorf("the policies here are %s", listed)
	}
}

func TestConflictsAndMissingRightsAreNamedBeforeAMove(t *testing.T) {
	t.Parallel()
	here, there := startPolylog(t), startPolylog(t)
	here.declare("orders", nil)
	there.declare("orders", amqp.Table{"x-max-length": 5})
	there.declare("mail", nil)
	dryRun := "import rabbitmq " + there.http + " -both -dry-run -http " + here.http
	startCommand(t, dryRun).ends(1, "left: queue 'orders'", `{"x-max-length":5}) at the source`)
	here.awaitReady("mail", -1)
	startJoiner(here, there).says("a client that moves cannot declare it").kill()

	if output, status := there.run("permission", "set", "guest", ".*", "^mail$", ".*"); status != 0 {
		t.Fatal(output)
	}
	const lacking = "needs the permission .* for write at the source"
	startCommand(t, dryRun).ends(1, lacking)
	startJoiner(here, there).ends(1, lacking)
}

func TestImportersWarnOfDeadLettersWithCC(t *testing.T) {
	t.Parallel()
	here, there := startPolylog(t), startPolylog(t)
	there.declare("dead", nil)
	there.declare("work", amqp.Table{"x-message-ttl": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	must(t, there.do(func(ch *amqp.Channel) error {
		return ch.Publish("", "work", false, false, amqp.Publishing{Headers: amqp.Table{"CC": []any{"audit"}}, Body: []byte("job")})
	}))
	const warning = "has dead letters with a CC header"
	there.awaitReady("dead", 1)
	startCommand(t, "import rabbitmq "+there.http+" -http "+here.http).ends(0, warning)

	j := startJoiner(here, there).says(joined)
	deliveries, leave := there.consume("dead")
	defer leave()
	next(t, deliveries, "job")
	j.says(warning)
}

func TestRealRabbitMQMovesInSideBySide(t *testing.T) {
	seed.Soak(t)
	_, there := startRabbitMQ(t)
	for name, scene := range scenes {
		t.Run(name, func(t *testing.T) { scene(t, startPolylog(t), side{t, there.amqp, there.http}) })
	}
}

func routedOnce(t *testing.T, here, there side) {
	there.declare("orders", amqp.Table{"x-queue-type": "quorum"}, "order.*")
	there.declare("audit", nil, "order.*")
	j := startJoiner(here, there).says(joined)
	old, leave := there.consume("orders")
	here.publish("amq.topic", "order.paid", "1")
	if d := next(t, old, "1"); d.RoutingKey != "order.paid" {
		t.Errorf("the routing key is %q", d.RoutingKey)
	}
	moved, _ := here.consume("orders")
	j.says("queue 'orders' in vhost '/' is no longer forwarded")
	leave()
	j.says("queue 'orders' in vhost '/' flows here")
	there.publish("amq.topic", "order.sent", "2")
	if d := next(t, moved, "2"); d.Exchange != "amq.topic" || d.RoutingKey != "order.sent" {
		t.Errorf("it has come by %q and %q", d.Exchange, d.RoutingKey)
	}
	here.awaitStatus("queue orders 1 0 here 0 1 1")
	if a, b := here.ready("audit"), there.ready("audit"); a != 1 || b != 1 {
		t.Errorf("the queue without consumers has %d messages here and %d there", a, b)
	}
	j.stop()
	there.delete("audit")
}

func refusedWaits(t *testing.T, here, there side) {
	there.declare("narrow", amqp.Table{"x-max-length": 1, "x-overflow": "reject-publish"})
	ch, _ := there.channel()
	must(t, ch.Qos(1, 0, false))
	worker, err := ch.Consume("narrow", "", false, false, false, false, nil)
	must(t, err)
	there.publish("", "narrow", "1")
	held := next(t, worker, "1")
	there.publish("", "narrow", "2")
	first := startJoiner(here, there).says(joined)
	reserve := startJoiner(here, there).says("is on standby")
	here.publish("", "narrow", "3")
	first.says("the messages of queue 'narrow' in vhost '/' wait").kill()
	reserve.says(joined)
	must(t, held.Ack(false))
	must(t, next(t, worker, "2").Ack(false))
	must(t, next(t, worker, "3").Ack(false))
	reserve.stop()
}

func inUseStays(t *testing.T, here, there side) {
	for _, queue := range []string{"unused", "filled", "consumed"} {
		there.declare(queue, nil, queue)
	}
	startJoiner(here, there).says(joined).stop()
	here.publish("", "filled", "kept")
	worker, _ := here.consume("consumed")
	for _, queue := range []string{"unused", "filled", "consumed"} {
		there.delete(queue)
	}
	j := startJoiner(here, there).says(joined)
	here.awaitReady("unused", -1)
	there.awaitReady("filled", 0)
	here.awaitReady("filled", 1)
	j.says("queue 'consumed' in vhost '/' flows here")
	there.publish("amq.topic", "consumed", "by the restored binding")
	next(t, worker, "by the restored binding")
	j.stop()
}

// The copy without a client has two consumers: one carries its messages, and one holds it.
func allAreHeld(t *testing.T, here, there side) {
	j := startJoiner(here, there).says(joined)
	for way, sides := range [][2]side{{here, there}, {there, here}} {
		subscriber, leave := sides[0].channel()
		var queues []string
		for i := range 3 {
			queues = append(queues, fmt.Sprintf("cache.%d.%d", way, i))
			_, err := subscriber.QueueDeclare(queues[i], true, true, false, false, nil)
			must(t, err)
			_, err = subscriber.Consume(queues[i], "", true, false, false, false, nil)
			must(t, err)
		}
		awaitLong(t, "all holds at once", func() error {
			return sides[1].do(func(ch *amqp.Channel) error {
				for _, name := range queues {
					if q, err := ch.QueueDeclarePassive(name, true, true, false, false, nil); err != nil || q.Consumers != 2 {
						return fmt.Errorf("%s has %d consumers: %v", name, q.Consumers, err)
					}
				}
				return nil
			})
		})
		leave()
		for _, name := range queues {
			sides[1].awaitReady(name, -1)
		}
	}
	j.stop()
}

func callersAndEnd(t *testing.T, here, there side) {
	there.declare("prices", nil)
	j := startJoiner(here, there).says(joined)
	for _, sides := range [][2]side{{here, there}, {there, here}} {
		requests, leaveServer := sides[0].consume("prices")
		caller, leaveCaller := sides[1].channel()
		inbox, err := caller.QueueDeclare("", false, true, true, false, nil)
		must(t, err)
		for _, replyTo := range []string{inbox.Name, "amq.rabbitmq.reply-to"} {
			answers, err := caller.Consume(replyTo, "", true, false, false, false, nil)
			must(t, err)
			must(t, caller.Publish("", "prices", false, false, amqp.Publishing{ReplyTo: replyTo, Body: []byte("tea")}))
			address := next(t, requests, "tea").ReplyTo
			if strings.Contains(address, "/") {
				t.Errorf("Spring would read %q as an exchange and a key", address)
			}
			sides[0].publish("", address, "3.20")
			next(t, answers, "3.20")
		}
		leaveServer()
		leaveCaller()
	}
	j.stop()
	if output, status := here.run("import", "rabbitmq", there.http, "-finish", "-definitions=false"); status != 0 {
		t.Fatalf("-finish ends with %d: %s", status, output)
	}
	here.awaitStatus("no import runs beside an old broker")
}
