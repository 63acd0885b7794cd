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
	j.mayMove("-only staying", 1, "fix the policy 'cap'")
	j.there.put("policies/shop/cap", `{"pattern": "^staying$", "definition": {"max-length": 1}}`)
	j.statusShows("queue staying may move")
	j.mayMove("-only staying", 0)
	j.here.put("policies/shop/cap", `{"pattern": "^staying$", "definition": {"max-length": 2}}`)
	j.mayMove("-only staying", 1, "fix the policy 'cap' in vhost 'shop'")
	j.mayMove("-only moved", 0)

	must(t, j.source.Kill())
	j.mayMove("-only moved", 1, "queue moved must wait: the brokers are not joined")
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
	j.statusShows("queue narrow must wait: its messages are not forwarded")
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
	must(t, ch.ExchangeDeclare("front", "fanout", true, false, false, false, amqp.Table{"alternate-exchange": "amq.fanout"}))
	client.Declare(t, ch, "rest", nil)
	must(t, ch.QueueBind("rest", "", "amq.fanout", false, nil))
	must(t, ch.ExchangeBind("events", "", "front", false, nil))
	must(t, j.here.channel().ExchangeDeclare("front", "direct", true, false, false, false, nil))
	defer j.join("")()
	j.statusShows("queue bound must wait: the brokers may route different messages to it; fix the exchange 'front'", "queue rest must wait", "queue apart may move")
	j.mayMove("-only apart", 0)
	must(t, j.here.channel().ExchangeDelete("front", false, false))
	j.statusShows("queue bound may move")
	j.mayMove("", 0)
}

func TestAPolicyThatDiffersHoldsUpTheQueuesThatItFeeds(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"bound": nil})
	client.Declare(t, j.there.channel(), "apart", nil)
	j.there.put("policies/shop/rest", `{"pattern": "^front$", "apply-to": "exchanges", "definition": {"alternate-exchange": "events"}}`)
	defer j.join("")()
	j.statusShows("queue bound may move")
	j.here.remove("policies/shop/rest")
	j.mayMove("-only bound", 1, "the brokers may route different messages to it; fix the policy 'rest'")
	j.mayMove("-only apart", 0)
	j.here.put("policies/shop/dead", `{"pattern": "^jobs$", "definition": {"dead-letter-exchange": "", "dead-letter-routing-key": "apart"}}`)
	j.mayMove("-only apart", 1, "fix the policy 'dead'")
	j.there.remove("policies/shop/rest")
	j.statusShows("queue bound may move")
}

func TestATopicPermissionThatOnlyPolylogHasIsNamed(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"mail": nil})
	j.there.put("users/app", `{"password": "p", "tags": ""}`)
	defer j.join("")()
	j.statusShows("queue mail may move")
	j.here.put("topic-permissions/shop/app", `{"exchange": "events", "write": "^$", "read": "^$"}`)
	j.mayMove("", 1, "only this side has it, so a client that moves may be refused")
}

func TestAQueueThatSpillsWhatItRefusesIsNamed(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"declared": {"x-overflow": "reject-publish-dlx"}, "ruled": nil})
	j.there.put("policies/shop/full", `{"pattern":"^ruled$","definition":{"overflow":"reject-publish-dlx"}}`)
	defer j.join("")()
	j.statusShows("queue declared may move: if it is full", "queue ruled may move: if it is full")
}

// The APIs list a decimal in another form than the one by which the command compares it.
func TestABindingByADecimalThatIsUnboundAsItArrivesStaysGone(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"mail": nil})
	defer j.join("")()
	j.statusShows("queue mail may move")
	arguments := amqp.Table{"a": amqp.Decimal{Scale: 2, Value: 314}}
	for key, sides := range map[string][2]rabbitSide{"to": {j.there, j.here}, "back": {j.here, j.there}} {
		first, second := sides[0], sides[1]
		ch := second.channel()
		must(t, first.channel().QueueBind("mail", key, "amq.headers", false, arguments))
		for end := time.Now().Add(time.Minute); !second.hasBinding("mail", key) && time.Now().Before(end); {
			time.Sleep(10 * time.Millisecond)
		}
		time.Sleep(100 * time.Millisecond) // the command reads it back, but does not look again
		must(t, ch.QueueUnbind("mail", key, "amq.headers", arguments))
		awaitTrue(t, "the end of the binding "+key, func() bool { return !first.hasBinding("mail", key) })
	}
}

func TestABindingCrossesWithItsTypesOrIsNamed(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, nil)
	ch := j.there.channel()
	values := amqp.Table{"decimal": amqp.Decimal{Scale: 2, Value: 310}, "time": time.Unix(1_700_000_000, 0), "float": 3.1, "narrow": []any{int32(1)}}
	for queue := range values {
		client.Declare(t, ch, queue, nil)
		must(t, ch.QueueBind(queue, "", "amq.headers", false, amqp.Table{"x-match": "any", "a": values[queue]}))
	}
	defer j.join("")()
	j.statusShows("queue narrow may move", "an argument at the source has a type", "queue decimal may move", "queue time must wait")
	must(t, ch.QueueUnbind("time", "", "amq.headers", amqp.Table{"x-match": "any", "a": values["time"]}))
	j.statusShows("queue time may move")
	mine := j.here.channel()
	must(t, mine.QueueBind("narrow", "", "amq.headers", false, amqp.Table{"x-match": "any", "a": []any{int64(1)}}))
	j.statusShows("queue narrow must wait", "has other types here than at the source")
	must(t, mine.QueueBind("narrow", "", "amq.headers", false, amqp.Table{"x-match": "any", "a": values["narrow"]}))
	j.statusShows("queue narrow may move")
	for _, queue := range []string{"decimal", "float"} {
		must(t, mine.Publish("amq.headers", "", false, false, amqp.Publishing{Headers: amqp.Table{"a": values[queue]}}))
		j.statusShows("queue " + queue + " may move: 1 message is stranded here")
	}
	j.mayMove("-only decimal", 0, "may move: 1 message is stranded here") // a deployment's log gets the reason
	for _, s := range []rabbitSide{j.here, j.there} {
		ch := s.channel()
		q, err := ch.QueueDeclare("", false, false, true, false, nil)
		must(t, err)
		must(t, ch.QueueBind(q.Name, "", "amq.headers", false, amqp.Table{"a": values["time"]}))
		j.statusShows("amq.headers: an exclusive queue is bound to this exchange")
		j.mayMove("-only float|amq.headers", 1)
		_, err = ch.QueueDelete(q.Name, false, false, false)
		must(t, err)
		awaitTrue(t, "the verdict", func() bool { return <-startImport(t, j.b, "status -may-move").status == 0 })
	}
}

func TestAQueueThatTheCommandMayNoLongerReadMustWait(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"mail": nil, "secret": nil})
	defer j.join("")()
	j.statusShows("queue secret may move")
	j.there.put("permissions/shop/mover", `{"configure": ".*", "write": ".*", "read": "^(polylog|mail|events)"}`)
	j.mayMove("-only secret", 1, "the command's user may not read it")
	j.mayMove("-only mail", 0)
}

func TestTheWayBackWaitsForAMessageThatAClientHolds(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"jobs": nil})
	j.join("")()
	ch := j.here.channel()
	must(t, publishNumbered(ch, "jobs", 0, 1))
	if _, isThere, err := ch.Get("jobs", false); !isThere {
		t.Fatal("the message is missing:", err)
	}
	line := "rabbitmq http://mover:" + sourcePassword + "@" + j.there.http + " -vhosts shop -finish -there .* -patience 5s"
	importSays(t, j.b, line, 1, "that a client here has not acknowledged")
	must(t, ch.Close())
	importSays(t, j.b, line+" -there other", 1, "queue 'jobs' in vhost 'shop' would keep messages here")
	// A conflict ends with the move, and a second run could not give that up again.
	j.here.put("exchanges/shop/odd", `{"type": "direct", "durable": true}`)
	j.there.put("exchanges/shop/odd", `{"type": "fanout", "durable": true}`)
	importSays(t, j.b, line, 0, "is rolled back", "exchange 'odd'")
	client.Get(t, j.there.channel(), "jobs")
}

func TestACopyThatGoesWithTheCommandIsNotCalledExpired(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, nil)
	_, err := j.there.channel().QueueDeclare("inbox", true, true, false, false, amqp.Table{"x-expires": 86_400_000})
	must(t, err)
	j.there.work("inbox")
	stop := j.join("")
	j.statusShows("queue inbox may move")
	stop()
	j.here.awaitQueues(false, "inbox")
	defer j.join("")()
	j.statusShows("queue inbox may move")
	run := startImport(t, j.b, "status")
	if <-run.status; run.says("has expired") == nil {
		t.Error(&run.out)
	}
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

func TestAOneWayImportLeavesAStreamThatWasDeclaredAgain(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	stream, first := amqp.Table{"x-queue-type": "stream"}, amqp.Table{"x-stream-offset": "first"}
	j := newJoinedSides(t, map[string]amqp.Table{"same": stream, "other": stream})
	ch, command := j.there.channel(), "rabbitmq http://mover:"+sourcePassword+"@"+j.there.http+" -vhosts shop"
	must(t, publishNumbered(ch, "same", 0, 3))
	must(t, publishNumbered(ch, "other", 0, 3))
	importSays(t, j.b, command, 0)
	must(t, publishNumbered(ch, "same", 3, 5))
	j.there.remove("queues/shop/other")
	client.Declare(t, ch, "other", stream)
	must(t, publishNumbered(ch, "other", 10, 15))
	importSays(t, j.b, command, 1, "left: stream 'other'", "has deleted the stream that was copied")
	j.here.wantNumbered("same", 0, 5, first)
	j.here.wantNumbered("other", 0, 3, first)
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
	j.mayMove("", 1, "stream log must wait: it has not been quiet", "refuses each message that 'events' would route to it")
	must(t, ch.QueueBind("log", "later", "events", false, nil))
	j.statusShows("stream log may move")
	j.mayMove("", 0)
	j.here.awaitBinding("log", "later")
	stop()
	j.finish()

	run := j.there.follow(j.b, "-both")
	run.soonSays(t, "NOTHING is forwarded for finished streams")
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
	j := newJoinedSides(t, map[string]amqp.Table{"same": stream, "shorter": stream, "longer": stream, "beats": stream})
	ch := j.there.channel()
	must(t, ch.Publish("", "beats", false, false, amqp.Publishing{MessageId: "old", Body: []byte("tick")}))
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
	j.there.remove("queues/shop/beats")
	client.Declare(t, ch, "beats", stream)
	must(t, ch.QueueBind("beats", "beats.#", "events", false, nil))
	must(t, ch.Publish("", "beats", false, false, amqp.Publishing{MessageId: "new", Body: []byte("tick")}))
	finish := "rabbitmq http://mover:" + sourcePassword + "@" + j.there.http + " -vhosts shop -finish -definitions=false -queues "
	for _, name := range []string{"shorter", "longer", "beats"} {
		importSays(t, j.b, finish+name, 1, "nothing was finished: stream '"+name+"'", "has deleted the stream that was copied")
	}
	run := j.there.follow(j.b, "-both")
	run.soonSays(t, "the publishers of these exchanges last: 'events'")
	j.statusShows("stream beats must wait: the source has deleted")
	j.statusShows("stream same may move", "stream shorter: the source lacks its last copied message",
		"stream longer: the source has different messages", "stream longer must wait: the source has deleted", "stream shorter must wait: the source has deleted")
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
	time.Sleep(20 * time.Second) // a publisher may connect only now and then
	j.mayMove("-only log", 1, "stream log must wait: only this side has it")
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
