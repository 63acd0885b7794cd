package imports_test

import (
	"errors"
	"fmt"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

func numberedQueues(n int, arguments amqp.Table) map[string]amqp.Table {
	queues := map[string]amqp.Table{}
	for i := range n {
		queues[fmt.Sprint("q", i)] = arguments
	}
	return queues
}

// follow starts an import of the vhost shop, and waits for its definitions.
func (s rabbitSide) follow(b *harness.Broker, flags string) *importRun {
	follower := startImport(s.t, b, "rabbitmq http://mover:"+sourcePassword+"@"+s.http+" -vhosts shop -follow "+flags)
	follower.soonSays(s.t, "definitions imported")
	return follower
}

func (r *importRun) soonSays(t *testing.T, words ...string) {
	t.Helper()
	await(t, "the command", func() error { return r.says(words...) })
}

func TestAFollowerReadsAllBusyQueuesAtOnce(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	source, b := harness.Start(t, harness.Options{Alone: true}), harness.Start(t, harness.Options{})
	there, here, queues := rabbitSide{t, source.AMQP, source.HTTP}, rabbitSide{t, b.AMQP, b.HTTP}, numberedQueues(24, nil)
	ch := there.furnish(queues)
	follower, sent := there.follow(b, ""), 0
	there.put("vhost-limits/shop/max-connections", `{"value": 4}`)
	await(t, "a consumer of each queue", func() (missing error) {
		for name := range queues {
			must(t, publishNumbered(ch, name, sent, sent+1))
			if q, err := ch.QueueDeclarePassive(name, true, false, false, false, nil); err != nil || q.Consumers == 0 {
				missing = errors.Join(err, errors.New(name+" has none"))
			}
		}
		sent++
		return missing
	})
	// A channel that the source closes takes no other with it.
	_, err := ch.QueueDelete("q0", false, false, false)
	must(t, err)
	delete(queues, "q0")
	follower.soonSays(t, "trying again: 'q0'")
	for name := range queues {
		must(t, publishNumbered(ch, name, sent, sent+1))
		here.wantNumbered(name, 0, sent+1, nil)
	}
	follower.cancel()
	follower.ends(t, 0, "'q7' in vhost 'shop' has messages with a reply-to", fmt.Sprintf("shop q7 0 0 %d 0", sent+1))
}

func TestAFollowerGetsByWithFewChannels(t *testing.T) {
	t.Parallel()
	for _, limit := range []string{"of a connection", "of the user", "that comes later"} {
		t.Run(limit, func(t *testing.T) {
			t.Parallel()
			sim.Test(t)
			options := harness.Options{Alone: true}
			if limit == "of a connection" {
				options.Args = []string{"--set", "amqp.channel_max=3"}
			}
			source, b := harness.Start(t, options), harness.Start(t, harness.Options{})
			there, queues := rabbitSide{t, source.AMQP, source.HTTP}, numberedQueues(12, nil)
			ch := there.furnish(queues)
			if limit == "of the user" {
				there.put("user-limits/mover/max-channels", `{"value": 8}`)
			}
			follower := there.follow(b, "")
			if limit == "that comes later" {
				there.put("user-limits/mover/max-channels", `{"value": 8}`)
			}
			for name := range queues {
				must(t, publishNumbered(ch, name, 0, 1))
			}
			for name := range queues {
				rabbitSide{t, b.AMQP, b.HTTP}.wantNumbered(name, 0, 1, nil)
			}
			follower.cancel()
			follower.ends(t, 0, "too few channels")
		})
	}
}

func TestAFullQueueDoesNotKeepTheFollowersMemory(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	source, b := harness.Start(t, harness.Options{Alone: true}), harness.Start(t, harness.Options{})
	there, here := rabbitSide{t, source.AMQP, source.HTTP}, rabbitSide{t, b.AMQP, b.HTTP}
	ch := there.furnish(map[string]amqp.Table{"full": nil, "jobs": nil})
	here.furnish(map[string]amqp.Table{"full": {"x-max-length": int32(1), "x-overflow": "reject-publish"}})
	here.put("permissions/shop/guest", `{"configure":".*","write":".*","read":".*"}`)
	const n = 40
	for range n {
		must(t, ch.Publish("", "full", false, false, amqp.Publishing{Body: make([]byte, 1<<20)}))
	}
	client.AwaitReady(t, ch, "full", n)
	follower := there.follow(b, "")
	follower.soonSays(t, "at its length limit")
	client.AwaitReady(t, ch, "full", n-2) // one is here, and the follower holds one
	must(t, publishNumbered(ch, "jobs", 0, 3))
	here.wantNumbered("jobs", 0, 3, nil)
	follower.cancel()
	follower.ends(t, 0, "shop full 40 39 1 0 1")
}

func TestAFollowerTakesUpNewQueues(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	source := harness.Start(t, harness.Options{Alone: true})
	followNew(t, rabbitSide{t, source.AMQP, source.HTTP})
}

func followNew(t *testing.T, there rabbitSide) {
	b := harness.Start(t, harness.Options{})
	here, ch := rabbitSide{t, b.AMQP, b.HTTP}, there.furnish(map[string]amqp.Table{"jobs": nil, "other": nil})
	follower := there.follow(b, "-except-queues other.*")
	worker := there.channel()
	client.Declare(t, worker, "used", nil)
	_, err := worker.Consume("used", "", false, false, false, false, nil)
	must(t, err)
	there.furnish(map[string]amqp.Table{"other2": nil, "used": nil, "late": {"x-queue-type": "quorum"}, "log": {"x-queue-type": "stream"}})
	must(t, errors.Join(publishNumbered(ch, "late", 0, 3), publishNumbered(ch, "used", 0, 3), publishNumbered(ch, "log", 0, 3)))
	follower.soonSays(t, "queue 'late' in vhost 'shop' is new", "stream 'log' in vhost 'shop' is new", "once it has no consumers there")
	here.wantNumbered("late", 0, 3, nil)
	here.wantNumbered("log", 0, 3, amqp.Table{"x-stream-offset": "first"})
	for _, name := range []string{"other", "other2", "used"} {
		if here.get("queues/shop/"+name, new(any)) == nil {
			t.Errorf("the queue %s is here, although it is not followed", name)
		}
	}

	// A later binding comes too, with the new exchange on its way.
	must(t, errors.Join(ch.ExchangeDeclare("inner", "fanout", true, false, false, false, nil), ch.QueueBind("late", "", "inner", false, nil),
		ch.ExchangeBind("inner", "far.#", "events", false, nil), worker.Close()))
	follower.soonSays(t, "queue 'used' in vhost 'shop' is new")
	here.wantNumbered("used", 0, 3, nil)
	local := here.channel()
	await(t, "the binding", func() error {
		if must(t, publishNumbered(local, "far", 0, 1)); client.Ready(t, local, "late") == 0 {
			return errors.New("it leads nowhere")
		}
		return nil
	})
	follower.cancel()
	follower.ends(t, 0, "shop late 3 0 3", "dead-lettered here: 'other' in vhost 'shop'")
}

func TestRealRabbitMQMovesInWithNewAndHarmfulQueues(t *testing.T) {
	there, _ := startSourceRabbitMQ(t)
	followNew(t, there)

	// RabbitMQ closes the whole connection that would get a uuid by 0-9-1.
	b := harness.Start(t, harness.Options{})
	ch := there.furnish(numberedQueues(6, amqp.Table{"x-queue-type": "quorum"}))
	follower := there.follow(b, "-queues q.* -read-by 0-9-1")
	round := func(i int) {
		for name := range numberedQueues(5, nil) {
			must(t, publishNumbered(ch, name, i, i+1))
			client.AwaitReady(t, rabbitSide{t, b.AMQP, b.HTTP}.channel(), name, i+1)
		}
	}
	round(0)
	there.publishMixed(ch, "q5", 3)
	follower.soonSays(t, "not imported: queue 'q5'")
	round(1)
	follower.cancel()
	follower.ends(t, 1, "has left 1 object")
}

func TestAQueueThatIsLeftGivesItsBindingsToNoStream(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	source, b := harness.Start(t, harness.Options{Alone: true}), harness.Start(t, harness.Options{})
	there, here := rabbitSide{t, source.AMQP, source.HTTP}, rabbitSide{t, b.AMQP, b.HTTP}
	there.furnish(map[string]amqp.Table{"log": nil})
	local := here.furnish(nil)
	client.Declare(t, local, "log", amqp.Table{"x-queue-type": "stream"})
	here.put("permissions/shop/guest", `{"configure":".*","write":".*","read":".*"}`)
	importSays(t, b, "rabbitmq http://mover:"+sourcePassword+"@"+there.http, 1, "'log' is a queue at the source, but a stream")
	if must(t, publishNumbered(local, "log", 0, 1)); client.Ready(t, local, "log") > 0 {
		t.Error("the stream gets the messages of the queue that was left")
	}
}

func TestAGroupIsNotAnnouncedWhileItReadsAnUnchosenTopic(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	source, b := harness.Start(t, harness.Options{Alone: true}), harness.Start(t, harness.Options{})
	there := newKafkaBroker(t, source.Kafka)
	for _, name := range []string{"orders", "refunds"} {
		there.create(name, 1)
		client.Produce(t, there.client(), importedRecords(name, 0, 10)...)
		there.commit("both", name, 5)
		there.commit("only-"+name, name, 5)
	}
	follower := startImport(t, b, "kafka "+source.Kafka+" -acls=false -follow -topics orders")
	follower.soonSays(t, `group "only-orders" has no members`)
	follower.cancel()
	follower.ends(t, 0, `group "both" also reads topics that are not chosen`, "before it moves: 'refunds'")
	if follower.says(`group "both" has no members`) == nil || follower.says("only-refunds") == nil {
		t.Errorf("the command says too much:\n%s", &follower.out)
	}
}
