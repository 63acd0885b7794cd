package imports_test

import (
	"fmt"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// statusShows waits until `import status` has the words.
func (j joinedSides) statusShows(words ...string) {
	j.t.Helper()
	awaitLong(j.t, "the status", func() error {
		run := startImport(j.t, j.b, "status")
		<-run.status
		err := run.says(words...)
		if err != nil {
			time.Sleep(time.Second)
		}
		return err
	})
}

func (j joinedSides) mayMove(flags string, want int, words ...string) {
	j.t.Helper()
	importSays(j.t, j.b, "status -may-move "+flags, want, words...)
}

func (s rabbitSide) work(queue string) <-chan amqp.Delivery {
	deliveries, err := s.channel().Consume(queue, "", true, false, false, false, nil)
	must(s.t, err)
	return deliveries
}

func TestTheVerdictOnAQueueRestsOnBothSides(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"moved": nil, "parked": nil, "staying": nil, "pinned": nil})
	must(t, publishNumbered(j.there.channel(), "parked", 0, 3))
	j.there.work("staying")
	stop := j.join("-there pinned")
	j.here.work("moved")
	j.statusShows("queue moved has moved", "queue staying may move", "queue pinned must wait: -there",
		"queue parked may move: 3 messages are stranded at the source", "STILL THERE")
	j.mayMove("", 1, "queue pinned must wait")
	j.mayMove("-only moved|parked|staying", 0)

	// The verdict that the node has is too old for a command that starts after a change.
	j.here.put("policies/shop/cap", `{"pattern": "^staying$", "definition": {"max-length": 1}}`)
	j.mayMove("-only staying", 1, "mend the policy 'cap'")
	j.there.put("policies/shop/cap", `{"pattern": "^staying$", "definition": {"max-length": 1}}`)
	j.statusShows("queue staying may move")
	j.mayMove("-only staying", 0)
	j.here.put("policies/shop/cap", `{"pattern": "^staying$", "definition": {"max-length": 2}}`)
	j.mayMove("-only staying", 1, "mend the policy 'cap' in vhost 'shop'")
	j.mayMove("-only moved", 0)

	must(t, j.source.Kill())
	j.mayMove("-only moved", 1, "queue moved must wait: the sides are apart")
	must(t, j.source.Start())
	j.statusShows("queue moved has moved")
	stop()
	j.mayMove("-only moved", 1, "queue moved must wait")
}

func TestAQueueWaitsWhileItsMessagesCannotCross(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"narrow": {"x-max-length": 1, "x-overflow": "reject-publish"}})
	ch := j.there.channel()
	must(t, ch.Qos(1, 0, false))
	worker, err := ch.Consume("narrow", "", false, false, false, false, nil)
	must(t, err)
	must(t, publishNumbered(ch, "narrow", 0, 1))
	held := client.Next(t, worker)
	must(t, publishNumbered(ch, "narrow", 1, 2))
	defer j.join("")()
	must(t, publishNumbered(j.here.channel(), "narrow", 2, 3))
	j.statusShows("queue narrow must wait: its messages do not cross")
	must(t, held.Ack(false))
	must(t, client.Next(t, worker).Ack(false))
	j.statusShows("queue narrow may move")
}

func TestAConflictHoldsUpTheQueuesBehindIt(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"bound": nil})
	client.Declare(t, j.there.channel(), "apart", nil)
	j.join("")()
	ch := j.there.channel()
	must(t, ch.ExchangeDeclare("front", "fanout", true, false, false, false, nil))
	must(t, ch.ExchangeBind("events", "", "front", false, nil))
	must(t, j.here.channel().ExchangeDeclare("front", "direct", true, false, false, false, nil))
	defer j.join("")()
	j.statusShows("queue bound must wait: the sides may route other messages to it; mend the exchange 'front'", "queue apart may move")
	j.mayMove("-only apart", 0)
	must(t, j.here.channel().ExchangeDelete("front", false, false))
	j.statusShows("queue bound may move")
	j.mayMove("", 0)
}

func TestTheStatusKeepsNamingAnExpiredCopy(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"jobs": expiring})
	stop := j.join("")
	j.here.work("jobs")
	stop()
	must(t, publishNumbered(j.there.channel(), "jobs", 0, 1))
	j.there.awaitQueues(false, "jobs")
	for range 2 {
		stop := j.join("")
		j.statusShows("queue jobs: its copy at the source has expired", "queue jobs has moved")
		stop()
	}
}

func TestAStreamMayMoveWhenItIsQuietAndIsNamedOnTheWayBack(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"log": {"x-queue-type": "stream"}})
	stop, ch := j.join(""), j.there.channel()
	for i := range 15 {
		must(t, publishNumbered(ch, "log", i, i+1))
		time.Sleep(time.Second)
	}
	j.mayMove("", 1, "stream log must wait: it has not been quiet")
	must(t, ch.QueueBind("log", "later", "events", false, nil))
	j.statusShows("stream log may move")
	j.mayMove("", 0)
	j.here.awaitBinding("log", "later")
	stop()
	j.finish()

	run := j.there.follow(j.b, "-both")
	run.soonSays(t, "NOTHING crosses for streams that are finished")
	j.statusShows("stream log has moved")
	must(t, publishNumbered(j.there.channel(), "log", 15, 16))
	j.statusShows("stream log must wait: its readers here miss", "stream log: it was written at the source after its import was finished")
	run.cancel()
	run.ends(t, 0)
}

func TestAStreamThatWasDeclaredAgainIsNamed(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	stream := amqp.Table{"x-queue-type": "stream"}
	j := newJoinedSides(t, map[string]amqp.Table{"same": stream, "shorter": stream, "longer": stream})
	ch := j.there.channel()
	for _, name := range []string{"same", "shorter", "longer"} {
		must(t, publishNumbered(ch, name, 0, 3))
	}
	stop := j.join("")
	j.here.wantNumbered("same", 0, 3, amqp.Table{"x-stream-offset": "first"})
	j.statusShows("stream shorter may move", "stream longer may move")
	stop()
	must(t, publishNumbered(ch, "same", 3, 4))
	for name, n := range map[string]int{"shorter": 1, "longer": 5} {
		j.there.remove("queues/shop/" + name)
		client.Declare(t, ch, name, stream)
		must(t, ch.QueueBind(name, name+".#", "events", false, nil))
		must(t, publishNumbered(ch, name, 10, 10+n))
	}
	run := j.there.follow(j.b, "-both")
	j.statusShows("stream same may move", "stream shorter: the source lacks its last copied message",
		"stream longer must wait: it is not copied: the source has other messages")
	j.here.wantNumbered("same", 0, 4, amqp.Table{"x-stream-offset": "first"})
	j.here.remove("queues/shop/same")
	j.statusShows("stream same must wait: it does not exist here")
	run.cancel()
	run.ends(t, 1, "left: stream 'longer'")
}

func TestAStreamThatOnlyPolylogHasWaitsForTheSourcesLastClient(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, nil)
	defer j.join("")()
	client.Declare(t, j.here.channel(), "log", amqp.Table{"x-queue-type": "stream"})
	j.statusShows("stream log must wait: only this side has it")
	j.there.remove("connections/username/mover")
	j.statusShows("stream log has moved")
}

func TestTheMetricsCountTheVerdictsOnQueues(t *testing.T) {
	t.Parallel()
	here, there := startPolylog(t), startPolylog(t)
	there.declare("parked", nil)
	there.publish("", "parked", "1", "2")
	if output, status := here.run("topic", "create", "unrelated"); status != 0 {
		t.Fatal(output)
	}
	port, err := harness.FreePort()
	must(t, err)
	address := fmt.Sprint("127.0.0.1:", port)
	startJoiner(here, there, "-metrics", address)
	awaitPage(t, address+"/metrics", `polylog_import_verdicts{vhost="/",kind="queue",verdict="may move"} 1`,
		`polylog_import_verdicts{vhost="/",kind="queue",verdict="must wait"} 0`, `polylog_import_losses{vhost="/"} 0`,
		`polylog_import_verdicts{vhost="/",kind="stream",verdict="must wait"} 0`,
		`polylog_import_verdicts{vhost="/",kind="stream",verdict="has moved"} 0`,
		`polylog_import_stranded_messages{vhost="/",queue="parked",side="there"} 2`)
}
