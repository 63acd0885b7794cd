package imports_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// crossingScenes show that services on different sides see what they would see on one broker.
var crossingScenes = map[string]func(c crossing){
	"an answer takes the reply-to as its key":       crossing.answersByExchange,
	"a new binding crosses before its request":      crossing.bindingsComeFirst,
	"an inlet passes no topic permission":           crossing.guardsHold,
	"what is deleted just after its copy stays so":  crossing.quickDeletionsHold,
	"a result flows to the side of its request":     crossing.resultsFollowRequests,
	"a queue follows its poller":                    crossing.queuesFollowPollers,
	"a retry is routed as the original would be":    crossing.retriesAreRouted,
	"an inlet ends with its queue":                  crossing.inletsEndWithQueues,
	"what is left at the end shows its own names":   crossing.finishRestoresNames,
	"a full queue makes one dead letter":            crossing.fullQueuesSpillOnce,
	"a refused dead letter is not taken for stored": crossing.refusedLettersWait,
	"a doubtful dead letter is not made again":      crossing.doubtfulLettersStaySingle,
	"users who could not retry are named":           crossing.usersAreNamed,
	"a backlog leaves a source that blocks writers": crossing.backlogsLeaveInAnAlarm,
}

func TestMessagesCrossAsOnOneBroker(t *testing.T) {
	t.Parallel()
	for name, scene := range crossingScenes {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			sim.Only(t, 1)
			source := harness.Start(t, harness.Options{Alone: true})
			scene(newCrossing(t, source.AMQP, source.HTTP))
		})
	}
}

// In real time an answer can be lost while the other side's copy is just being deleted.
func TestAReplyQueueMayComeAndGoUnderOneName(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	source := harness.Start(t, harness.Options{Alone: true})
	newCrossing(t, source.AMQP, source.HTTP).replyQueuesReturn()
}

func TestASubscriberThatMovesCanBindTheCopyThatItHasDeclared(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	source := harness.Start(t, harness.Options{Alone: true})
	c := newCrossing(t, source.AMQP, source.HTTP)
	defer c.join("")()
	sides := []rabbitSide{c.here, c.there}
	for i, near := range sides {
		far, name := sides[1-i], fmt.Sprint("inbox", i)
		before, after := near.channel(), far.channel()
		_, err := before.QueueDeclare(name, true, true, false, false, nil)
		must(t, err)
		c.consume(before, name)
		far.awaitQueues(true, name)
		time.Sleep(2 * time.Second)
		must(t, before.Cancel(name, false))
		_, err = after.QueueDeclare(name, true, true, false, false, nil)
		must(t, err)
		time.Sleep(3 * time.Second)
		must(t, after.QueueBind(name, name, "amq.direct", false, nil))
		far.awaitQueues(false, name) // it has got no consumer
	}
}

func TestRealRabbitMQsMessagesCrossAsOnOneBroker(t *testing.T) {
	seed.Soak(t)
	_, there := startRabbitMQ(t)
	for name, scene := range crossingScenes {
		t.Run(name, func(t *testing.T) { scene(newCrossing(t, there.amqp, there.http)) })
		request, err := http.NewRequest(http.MethodDelete, "http://guest:guest@"+there.http+"/api/vhosts/shop", nil)
		must(t, err)
		answer, err := http.DefaultClient.Do(request)
		must(t, err)
		must(t, answer.Body.Close())
	}
}

// crossing has a source with the vhost shop, and a node.
type crossing struct {
	joinedSides
	old *amqp.Channel // at the source
}

func newCrossing(t *testing.T, amqpAddress, httpAddress string) crossing {
	b := harness.Start(t, harness.Options{Env: harness.AnonymousLocal()})
	j := joinedSides{t: t, b: b, there: rabbitSide{t, amqpAddress, httpAddress}, here: rabbitSide{t, b.AMQP, b.HTTP}}
	return crossing{j, j.there.furnish(nil)}
}

func (c crossing) line(flags string) string {
	return "rabbitmq http://mover:" + sourcePassword + "@" + c.there.http + " -vhosts shop " + flags
}

// bothWays plays with a client on each side in turn, and its partner on the other.
func (c crossing) bothWays(play func(way string, near, far *amqp.Channel)) {
	play("here", c.here.channel(), c.there.channel())
	play("there", c.there.channel(), c.here.channel())
}

func (c crossing) declare(ch *amqp.Channel, queue string, arguments amqp.Table, keys ...string) {
	client.Declare(c.t, ch, queue, arguments)
	for _, key := range keys {
		must(c.t, ch.QueueBind(queue, key, "events", false, nil))
	}
}

func (c crossing) consume(ch *amqp.Channel, queue string) <-chan amqp.Delivery {
	deliveries, err := ch.Consume(queue, queue, true, false, false, false, nil)
	must(c.t, err)
	return deliveries
}

// subscribe consumes a new exclusive queue with one binding.
func (c crossing) subscribe(ch *amqp.Channel, queue, exchange, key string) (name string, _ <-chan amqp.Delivery) {
	q, err := ch.QueueDeclare(queue, false, true, true, false, nil)
	must(c.t, err)
	must(c.t, ch.QueueBind(q.Name, strings.ReplaceAll(key, "NAME", q.Name), exchange, false, nil))
	return q.Name, c.consume(ch, q.Name)
}

func (c crossing) send(ch *amqp.Channel, exchange, key, body, replyTo string) {
	c.t.Helper()
	client.NewConfirmer(c.t, ch).Sends(exchange, key, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte(body), ReplyTo: replyTo}, true)
}

func (c crossing) poll(ch *amqp.Channel, queue, body string) {
	c.t.Helper()
	var d amqp.Delivery
	awaitLong(c.t, "a poll of "+queue, func() (err error) {
		var has bool
		if d, has, err = ch.Get(queue, true); err == nil && !has {
			time.Sleep(200 * time.Millisecond)
			return fmt.Errorf("%q has not come", body)
		}
		return err
	})
	if string(d.Body) != body {
		c.t.Fatalf("%q has come in place of %q", d.Body, body)
	}
}

func (c crossing) awaitReady(ch *amqp.Channel, queue string, want int) {
	c.t.Helper()
	awaitLong(c.t, "the queue "+queue, func() error {
		if n := client.Ready(c.t, ch, queue); n != want {
			return fmt.Errorf("it has %d messages, not %d", n, want)
		}
		return nil
	})
}

func (c crossing) answersByExchange() {
	c.declare(c.old, "here", nil)
	c.declare(c.old, "there", nil)
	defer c.join("")()
	c.bothWays(func(way string, caller, server *amqp.Channel) {
		requests := c.consume(server, way)
		for _, how := range [][4]string{
			{"inbox." + way, "amq.direct", "NAME", ""}, {"", "amq.direct", "NAME", ""},
			{"long." + way, "events", "answers.NAME", "answers."}, {"wild." + way, "events", "wild.*", ""},
		} {
			inbox, answers := c.subscribe(caller, how[0], how[1], how[2])
			c.send(caller, "", way, "tea", inbox)
			c.send(server, how[1], how[3]+next(c.t, requests, "tea").ReplyTo, "3.20", "")
			if d := next(c.t, answers, "3.20"); d.RoutingKey != how[3]+inbox {
				c.t.Errorf("the answer for %s has the key %q", inbox, d.RoutingKey)
			}
		}
	})
}

func (c crossing) bindingsComeFirst() {
	for _, way := range []string{"here", "there"} {
		must(c.t, c.old.ExchangeDeclare("control."+way, "fanout", false, false, false, false, nil))
		c.declare(c.old, way, nil)
	}
	defer c.join("")()
	c.bothWays(func(way string, caller, worker *amqp.Channel) {
		_, commands := c.subscribe(worker, "", "control."+way, "")
		c.send(worker, "", way, "the binding is older than this", "unknown."+way)
		next(c.t, c.consume(caller, way), "the binding is older than this")
		must(c.t, caller.Cancel(way, false))
		requests := c.consume(worker, way)
		for i := range 12 {
			key := fmt.Sprint(way, i)
			_, answers := c.subscribe(caller, "", "amq.direct", key)
			if i%2 == 0 {
				c.send(caller, "control."+way, "", key, "")
				next(c.t, commands, key)
			} else {
				body := fmt.Sprintf(`{"responseAddress": %q}`, key)
				c.send(caller, "", way, body, "")
				next(c.t, requests, body)
			}
			c.send(worker, "amq.direct", key, "pong", "")
			next(c.t, answers, "pong")
		}
	})
}

// The caller consumes only after its request, and its queue ends with that consumer. The pauses let
// it return at each point between two looks.
func (c crossing) replyQueuesReturn() {
	c.declare(c.old, "here", nil)
	c.declare(c.old, "there", nil)
	defer c.join("")()
	c.bothWays(func(way string, caller, worker *amqp.Channel) {
		requests, inbox := c.consume(worker, way), "inbox."+way
		for i := range 12 {
			_, err := caller.QueueDeclare(inbox, true, true, false, false, nil)
			must(c.t, err)
			must(c.t, caller.QueueBind(inbox, inbox, "amq.direct", false, nil))
			c.send(caller, "", way, "ping", inbox)
			next(c.t, requests, "ping")
			c.send(worker, "amq.direct", inbox, fmt.Sprint(i), "")
			next(c.t, c.consume(caller, inbox), fmt.Sprint(i))
			must(c.t, caller.Cancel(inbox, false))
			time.Sleep(time.Duration(i) * 100 * time.Millisecond)
		}
	})
}

// Such a queue has changed sides between two looks too, but no client has declared it again.
func (c crossing) quickDeletionsHold() {
	defer c.join("")()
	sides := []rabbitSide{c.here, c.there}
	for i, near := range sides {
		ch, far, name := near.channel(), sides[1-i], fmt.Sprint("brief", i)
		c.declare(ch, name, nil)
		awaitLong(c.t, "the copy", func() error { return far.get("queues/shop/"+name, new(any)) })
		_, err := ch.QueueDelete(name, false, false, false)
		must(c.t, err)
		far.awaitQueues(false, name)
		near.awaitQueues(false, name)
	}
}

// Nobody polls before the result has crossed. A consumer of the command would delete the worker's
// copy of the queue when the command stops.
func (c crossing) resultsFollowRequests() {
	c.declare(c.old, "here", nil)
	c.declare(c.old, "there", nil)
	stop := c.join("")
	c.bothWays(func(way string, caller, worker *amqp.Channel) {
		_, err := caller.QueueDeclare("results."+way, true, true, false, false, amqp.Table{"x-expires": int32(86_400_000)})
		must(c.t, err)
		c.send(caller, "", way, "task", "results."+way)
		c.send(worker, "", next(c.t, c.consume(worker, way), "task").ReplyTo, "done", "")
		c.awaitReady(caller, "results."+way, 1)
	})
	stop()
	c.bothWays(func(way string, caller, worker *amqp.Channel) {
		c.awaitReady(worker, "results."+way, 0)
		c.poll(caller, "results."+way, "done")
	})
}

func (c crossing) queuesFollowPollers() {
	c.declare(c.old, "jobs", nil)
	c.declare(c.old, "unread", nil)
	c.send(c.old, "", "unread", "stays", "")
	defer c.join("")()
	c.bothWays(func(_ string, worker, publisher *amqp.Channel) {
		bodies := client.Numbered("job", 250)
		for _, body := range bodies[:249] {
			must(c.t, publisher.Publish("", "jobs", false, false, amqp.Publishing{Body: []byte(body)}))
		}
		c.send(publisher, "", "jobs", bodies[249], "")
		// The worker first finds nothing, as it would after its move.
		awaitLong(c.t, "the backlog", func() error {
			if client.Ready(c.t, publisher, "jobs") == 0 {
				return nil
			}
			d, has, err := worker.Get("jobs", false)
			if must(c.t, err); has {
				must(c.t, d.Reject(true))
			}
			time.Sleep(time.Second)
			return fmt.Errorf("it is still on the side of the publisher")
		})
		c.awaitReady(worker, "jobs", len(bodies))
		_, err := worker.QueuePurge("jobs", false)
		must(c.t, err)
	})
	c.awaitReady(c.old, "unread", 1)
}

func (c crossing) retriesAreRouted() {
	c.declare(c.old, "orders", nil, "order.*")
	c.declare(c.old, "audit", nil, "order.*")
	c.declare(c.old, "later", nil, "later.*")
	stop := c.join("")
	moved, orders := c.here.channel(), c.consume(c.old, "orders")
	later := c.consume(moved, "later")
	c.send(moved, "events", "order.new", "first", "")
	first := next(c.t, orders, "first")
	if _, has := first.Headers["BCC"]; has || first.RoutingKey != "order.new" {
		c.t.Errorf("it has the key %q and the headers %v", first.RoutingKey, first.Headers)
	}
	c.awaitReady(c.old, "audit", 0)
	c.send(c.old, first.Exchange, first.RoutingKey, "again", "")
	next(c.t, orders, "again")
	c.awaitReady(c.old, "audit", 1)
	c.send(c.old, first.Exchange, "later.new", "by another key", "")
	if d := next(c.t, later, "by another key"); d.Exchange != "events" {
		c.t.Errorf("the retry has come here by %q", d.Exchange)
	}

	stop()
	must(c.t, moved.Cancel("later", false))
	importSays(c.t, c.b, c.line("-finish -there .*"), 0)
	c.send(c.old, first.Exchange, first.RoutingKey, "after the way back", "")
	next(c.t, orders, "after the way back")
}

func (c crossing) guardsHold() {
	c.declare(c.old, "orders", nil, "order.*")
	c.there.put("topic-permissions/shop/mover", `{"exchange":"events","write":"^order","read":".*"}`)
	defer c.join("")()
	c.send(c.here.channel(), "events", "order.new", "first", "")
	if d := next(c.t, c.consume(c.old, "orders"), "first"); d.Exchange != "polylog.to.orders" {
		c.t.Errorf("it has come by %q", d.Exchange)
	}
}

// An ingress exchange that had lost its queue would pass the command's messages on to other queues.
func (c crossing) inletsEndWithQueues() {
	c.declare(c.old, "orders", nil, "order.*")
	stop := c.join("")
	c.send(c.here.channel(), "events", "order.new", "first", "")
	inlet := next(c.t, c.consume(c.old, "orders"), "first").Exchange
	stop()
	_, err := c.old.QueueDelete("orders", false, false, false)
	must(c.t, err)
	awaitLong(c.t, "the end of "+inlet, func() error {
		if c.there.get("exchanges/shop/"+inlet, new(any)) == nil {
			return fmt.Errorf("it exists")
		}
		return nil
	})
}

func (c crossing) finishRestoresNames() {
	c.declare(c.old, "failed", nil)
	c.declare(c.old, "orders", amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "failed"}, "order.*")
	stop := c.join("")
	moved := c.here.channel()
	inbox, _ := c.subscribe(moved, "", "amq.direct", "NAME")
	orders, err := c.old.Consume("orders", "", false, false, false, false, nil)
	must(c.t, err)
	c.send(moved, "events", "order.new", "fails", "")
	c.send(moved, "events", "order.new", "is left", inbox)
	must(c.t, next(c.t, orders, "fails").Reject(false))
	next(c.t, orders, "is left")
	c.awaitReady(c.old, "failed", 1)
	stop()
	must(c.t, c.old.Close())
	<-startImport(c.t, c.b, c.line("-finish -definitions=false")).status // the source still has a client

	if d := client.Get(c.t, moved, "orders"); d.Exchange != "events" || d.ReplyTo != inbox || strings.Contains(fmt.Sprint(d.Headers), "polylog") {
		c.t.Errorf("the request has the exchange %q, the reply-to %q and the headers %v", d.Exchange, d.ReplyTo, d.Headers)
	}
	if d := client.Get(c.t, moved, "failed"); d.Headers["x-first-death-exchange"] != "events" || strings.Contains(fmt.Sprint(d.Headers), "polylog") {
		c.t.Errorf("the dead letter has the headers %v", d.Headers)
	}
}

func (c crossing) fullQueuesSpillOnce() {
	c.declare(c.old, "spill", nil, "another.#")
	c.there.put("policies/shop/full", `{"pattern":"^by-policy$","definition":{"overflow":"reject-publish-dlx","dead-letter-exchange":""}}`)
	arguments := map[string]amqp.Table{
		"by-policy":   {"x-max-length": 1, "x-dead-letter-routing-key": "spill", "x-dead-letter-exchange": ""},
		"by-argument": {"x-max-length": 1, "x-overflow": "reject-publish-dlx", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "spill"},
		"to-nowhere":  {"x-max-length": 1, "x-overflow": "reject-publish-dlx", "x-dead-letter-exchange": "events"},
	}
	for queue := range arguments {
		c.declare(c.old, queue, arguments[queue])
		c.send(c.old, "", queue, "backlog", "")
	}
	run := c.there.follow(c.b, "-both -there by-.*|to-nowhere")
	run.soonSays(c.t, "both sides are joined")
	moved := c.here.channel()
	for queue := range arguments {
		c.send(moved, "", queue, "one", "")
	}
	run.soonSays(c.t, "the messages of queue 'to-nowhere' in vhost 'shop' wait")
	c.awaitReady(c.old, "spill", 2)
	for queue := range arguments {
		c.poll(c.old, queue, "backlog")
	}
	c.poll(c.old, "to-nowhere", "one")
	run.cancel()
	run.ends(c.t, 0)
	for queue, want := range map[string]int{"spill": 2, "by-policy": 0, "by-argument": 0} {
		if n := client.Ready(c.t, c.old, queue) + client.Ready(c.t, moved, queue); n != want {
			c.t.Errorf("the two sides have %d messages in %s, not %d", n, queue, want)
		}
	}
}

func (c crossing) refusedLettersWait() {
	c.there.put("policies/shop/full", `{"pattern":"^spill$","definition":{"overflow":"reject-publish","max-length":1}}`)
	c.declare(c.old, "spill", nil)
	c.declare(c.old, "jobs", amqp.Table{
		"x-max-length": 1, "x-overflow": "reject-publish-dlx", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "spill",
	})
	c.send(c.old, "", "spill", "backlog", "")
	c.send(c.old, "", "jobs", "backlog", "")
	run := c.there.follow(c.b, "-both -there jobs")
	run.soonSays(c.t, "both sides are joined")
	c.send(c.here.channel(), "", "jobs", "one", "")
	run.soonSays(c.t, "the messages of queue 'jobs' in vhost 'shop' wait")
	c.poll(c.old, "jobs", "backlog")
	c.poll(c.old, "jobs", "one")
	run.cancel()
	run.ends(c.t, 0)
}

func (c crossing) doubtfulLettersStaySingle() {
	c.declare(c.old, "spill", amqp.Table{"x-max-length": 100, "x-overflow": "reject-publish"})
	c.declare(c.old, "jobs", amqp.Table{
		"x-max-length": 1, "x-overflow": "reject-publish-dlx", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "spill",
	})
	c.send(c.old, "", "jobs", "backlog", "")
	run := c.there.follow(c.b, "-both -there jobs")
	run.soonSays(c.t, "both sides are joined")
	c.send(c.here.channel(), "", "jobs", "one", "")
	run.soonSays(c.t, "the messages of queue 'jobs' in vhost 'shop' wait")
	time.Sleep(5 * time.Second) // the pump comes back to the message several times
	c.poll(c.old, "jobs", "backlog")
	c.poll(c.old, "jobs", "one")
	run.cancel()
	run.ends(c.t, 0)
	if n := client.Ready(c.t, c.old, "spill"); n != 1 {
		c.t.Errorf("the message has made %d dead letters", n)
	}
}

func (c crossing) usersAreNamed() {
	c.declare(c.old, "orders", nil, "order.*")
	const added = `^(polylog\.to\.orders|polylog\.to\.orders~events)$`
	for user, rights := range map[string][2]string{
		"worker": {"^events$", "^orders$"}, "publisher": {"^events$", "^$"}, "reader": {"^$", ".*"}, "mended": {"^events$|" + added, ".*"},
	} {
		c.there.put("users/"+user, `{"password":"p","tags":""}`)
		c.there.put("permissions/shop/"+user, fmt.Sprintf(`{"configure":"^$","write":%q,"read":%q}`, rights[0], rights[1]))
	}
	run := startImport(c.t, c.b, c.line("-both -dry-run"))
	run.ends(c.t, 0, "the user 'worker' in vhost 'shop'", added)
	for _, user := range []string{"publisher", "reader", "mended"} {
		if run.says("the user '"+user+"' in vhost") == nil {
			c.t.Errorf("the user %s is named:\n%s", user, &run.out)
		}
	}
}
