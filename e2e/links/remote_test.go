package links

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// scenes run with a Polylog here, and with a Polylog or RabbitMQ there. That takes messages of at
// most messageMax bytes.
var scenes = map[string]func(t *testing.T, here, there *site){
	"both ways": shovelsCarryBothWays, "full": aFullRemoteMakesMessagesWait, "flaws": whatARemoteNeverTakesIsKept,
	"stream": aRemoteStreamKeepsItsPlace, "exchange": aFederatedExchangeFollowsBindings, "queue": aFederatedQueueServesWaitingConsumers,
}

const messageMax = 256 << 10

func TestLinksToAnotherPolylog(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	there := harness.Start(t, harness.Options{Alone: true, Env: []string{fmt.Sprint("POLYLOG_AMQP_MESSAGE_MAX=", messageMax)}})
	playScenes(t, there.AMQP, there.HTTP)
}

func playScenes(t *testing.T, amqpAddress, httpAddress string) {
	for _, name := range []string{"both ways", "full", "flaws", "stream", "exchange", "queue"} {
		t.Run(name, func(t *testing.T) {
			scenes[name](t, start(t, amqpAddress), &site{t: t, amqp: amqpAddress, http: httpAddress})
		})
	}
}

func shovelsCarryBothWays(t *testing.T, here, there *site) {
	bodies := client.Numbered("m", 500)
	here.declare("out", nil)
	here.declare("back", nil)
	here.send("out", bodies...)
	here.put("shovel", "push", `"src-uri":"amqp://","src-queue":"out","dest-uri":%q,"dest-queue":"abroad"`, there.uri())
	there.awaitReady("abroad", len(bodies))
	here.put("shovel", "some", `"src-uri":%q,"src-queue":"abroad","dest-uri":"amqp://","dest-queue":"back","src-delete-after":30`, there.uri())
	awaitWithout(here, "parameters", `"some"`)
	there.awaitReady("abroad", len(bodies)-30)
	here.awaitReady("back", 30)
	here.put("shovel", "pull", `"src-uri":%q,"src-queue":"abroad","dest-uri":"amqp://","dest-queue":"back"`, there.uri())
	here.take("back", bodies...)

	sent := amqp.Publishing{Body: []byte("whole"), Headers: amqp.Table{"n": int32(7)}, Priority: 3, MessageId: "id", DeliveryMode: 2, UserId: "guest"}
	here.publish("", "out", sent)
	if d := here.take("back", "whole")[0]; d.Headers["n"] != int32(7) || d.Priority != 3 || d.MessageId != "id" || d.DeliveryMode != 2 || d.UserId != "guest" {
		t.Errorf("the message comes back as %+v", d)
	}
	// A source that is deleted is declared again.
	there.api("DELETE queues/%2F/abroad", ``)
	there.awaitReady("abroad", 0)
	here.send("out", "again")
	here.take("back", "again")
}

func aFullRemoteMakesMessagesWait(_ *testing.T, here, there *site) {
	bodies := client.Numbered("m", 30)
	there.declare("small", amqp.Table{"x-max-length": 10, "x-overflow": "reject-publish"})
	here.declare("out", nil)
	here.send("out", bodies...)
	here.put("shovel", "s", `"src-uri":"amqp://","src-queue":"out","dest-uri":%q,"dest-queue":"small"`, there.uri())
	here.awaitLinks(`"state":"waiting"`, "length limit", `"backlog":20`)
	there.take("small", bodies...)
}

func whatARemoteNeverTakesIsKept(t *testing.T, here, there *site) {
	there.declare("picky", nil)
	must(t, there.channel().QueueBind("picky", "known", "amq.direct", false, nil))
	here.declare("out", nil)
	must(t, here.channel().QueueBind("out", "#", "amq.topic", false, nil))
	large := strings.Repeat("x", messageMax+1)
	for _, m := range [][2]string{{"known", "a"}, {"known", "b"}, {"known", large}, {"known", "c"}, {"other", "d"}, {"known", "d"}} {
		here.publish("amq.topic", m[0], text(m[1]))
	}
	here.put("shovel", "s", `"src-uri":"amqp://","src-queue":"out","dest-uri":%q,"dest-exchange":"amq.direct"`, there.uri())
	here.awaitLinks(running, `"moved":4`, `"undelivered":2`)
	there.awaitReady("picky", 4)
	there.take("picky", "a", "b", "c", "d")
	kept := here.take("__undelivered", large, "d")
	client.ExpectFields(t, "link_too_large|link_unroutable|other", kept[0].Headers["x-undelivered-reason"], kept[1].Headers["x-undelivered-reason"], kept[1].RoutingKey)
}

func aRemoteStreamKeepsItsPlace(t *testing.T, here, there *site) {
	there.declare("events", amqp.Table{"x-queue-type": "stream"})
	there.send("events", "one", "two")
	here.declare("in", nil)
	here.put("shovel", "s", `"src-uri":%q,"src-queue":"events","src-consumer-args":{"x-stream-offset":"first"},"dest-uri":"amqp://","dest-queue":"in"`, there.uri())
	here.awaitReady("in", 2)
	must(t, here.b.Kill())
	there.send("events", "three")
	must(t, here.b.Start())
	here.conn = nil
	here.take("in", "one", "two", "three")
}

func aFederatedExchangeFollowsBindings(t *testing.T, here, there *site) {
	ch := here.channel()
	must(t, ch.ExchangeDeclare("news", "topic", true, false, false, false, nil))
	here.declare("reader", nil)
	must(t, ch.QueueBind("reader", "a.*", "news", false, nil))
	here.api("PUT cluster-name", `{"name":"here"}`)
	here.put("federation-upstream", "up", `"uri":%q`, there.uri())
	here.api("PUT policies/%2F/p", `{"pattern":"^news$","apply-to":"exchanges","definition":{"federation-upstream-set":"all"}}`)
	here.awaitAPI("federation-links", `"status":"running"`, `"exchange":"news"`)
	there.publish("news", "b.x", text("unwanted"))
	there.publish("news", "a.x", amqp.Publishing{Body: []byte("travelled"), Headers: amqp.Table{"x-received-from": []any{amqp.Table{}}}})
	there.publish("news", "a.x", amqp.Publishing{Body: []byte("one"), Headers: amqp.Table{"x-received-from": "forged"}})
	d := here.take("reader", "one")[0]
	if hops, _ := d.Headers["x-received-from"].([]any); len(hops) != 1 || d.Exchange != "news" || d.RoutingKey != "a.x" {
		t.Errorf("the message arrives as %+v", d)
	}
	must(t, ch.QueueBind("reader", "b.*", "news", false, nil))
	there.awaitAPI("exchanges/%2F/news/bindings/source", `"b.*"`)

	admin.LoginSays(t, here.b, "link pause up", 0)
	must(t, ch.QueueUnbind("reader", "a.*", "news", nil))
	there.publish("news", "b.x", text("two"))
	admin.LoginSays(t, here.b, "link resume up", 0)
	here.take("reader", "two")
	awaitWithout(there, "exchanges/%2F/news/bindings/source", `"a.*"`)

	// Another upstream for the same broker goes on with the backlog.
	admin.LoginSays(t, here.b, "link pause up", 0)
	there.awaitNoConsumer("federation: news -> here")
	there.publish("news", "b.x", text("three"))
	here.put("federation-upstream", "new", `"uri":%q`, there.uri())
	admin.LoginSays(t, here.b, "link delete up", 0)
	there.publish("news", "b.x", text("four"))
	here.take("reader", "three", "four")
	here.api("DELETE policies/%2F/p", ``)
	awaitWithout(there, "queues?columns=name", "federation: news -")
	awaitWithout(there, "exchanges?columns=name", "federation: news -")
}

func awaitWithout(s *site, path, unwanted string) {
	s.t.Helper()
	await(s.t, path, func() error {
		if answer := s.api("GET "+path, ``); strings.Contains(answer, unwanted) {
			return fmt.Errorf("%s is still in %s", unwanted, answer)
		}
		return nil
	})
}

func aFederatedQueueServesWaitingConsumers(t *testing.T, here, there *site) {
	there.declare("work", nil)
	there.send("work", "one", "two")
	here.declare("work", nil)
	here.put("federation-upstream", "up", `"uri":%q`, there.uri())
	here.api("PUT policies/%2F/p", `{"pattern":"^work$","apply-to":"queues","definition":{"federation-upstream":"up"}}`)
	here.awaitLinks(running)
	there.take("work", "one", "two") // nobody waits here
	bodies := client.Numbered("m", 50)
	there.send("work", bodies...)
	if d := here.take("work", bodies...)[0]; d.Headers["x-received-from"] == nil {
		t.Errorf("the message arrives as %+v", d)
	}
	there.awaitNoConsumer("work")
}

func (s *site) awaitNoConsumer(queue string) {
	s.t.Helper()
	await(s.t, "the end of the link's consumer", func() error {
		ch := s.channel()
		defer ch.Close()
		q, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
		if err == nil && q.Consumers > 0 {
			return fmt.Errorf("the upstream has %d consumers", q.Consumers)
		}
		return err
	})
}

func TestARemoteTopicKeepsItsPlaceInEachPartition(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	there := start(t)
	here := start(t, there.amqp)
	client.CreateTopic(t, there.b, "events", 2)
	producer := client.Kafka(t, there.b)
	here.declare("in", amqp.Table{"x-max-length": 1, "x-overflow": "reject-publish"})
	here.send("in", "full")
	client.Produce(t, producer, client.Record("events", 1, "the past"))
	time.Sleep(time.Second)
	here.put("shovel", "s", `"src-uri":%q,"src-queue":"events","src-consumer-args":{"x-stream-offset":"next"},"dest-uri":"amqp://","dest-queue":"in"`, there.uri())
	here.awaitLinks(running)
	client.Produce(t, producer, client.Record("events", 0, "one"), client.Record("events", 0, "two"))
	time.Sleep(time.Minute) // of simulated time, in which the link holds its messages
	here.take("in", "full", "one", "two")
	here.api("POST polylog/links/%2F/shovel/s/pause", ``)
	client.Produce(t, producer, client.Record("events", 1, "three"))
	here.api("POST polylog/links/%2F/shovel/s/resume", ``)
	here.take("in", "three")
}

func TestAFullQueueBehindARemoteExchangeCostsItsSiblingsFewCopies(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	there := start(t)
	here := start(t, there.amqp)
	there.declare("sound", nil)
	there.declare("full", amqp.Table{"x-max-length": 0, "x-overflow": "reject-publish"})
	for _, queue := range []string{"sound", "full"} {
		must(t, there.channel().QueueBind(queue, "", "amq.fanout", false, nil))
	}
	here.put("shovel", "s", `"src-uri":"amqp://","src-queue":"out","dest-uri":%q,"dest-exchange":"amq.fanout"`, there.uri())
	here.awaitLinks(running)
	here.send("out", "one")
	time.Sleep(time.Minute) // of simulated time
	if n := client.Ready(t, there.channel(), "sound"); n < 1 || n > 9 {
		t.Errorf("the queue has %d copies", n)
	}
}

func TestExchangesThatFederateBothWaysDeliverOnce(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	a := start(t)
	b := start(t, a.amqp)
	a.b.Setenv("POLYLOG_REMOTES", b.amqp)
	must(t, a.b.Restart())
	federateBothWays(t, a, b)
}

func federateBothWays(t *testing.T, a, b *site) {
	for i, s := range []*site{a, b} {
		s.api("PUT cluster-name", fmt.Sprintf(`{"name":"site%d"}`, i))
		must(t, s.channel().ExchangeDeclare("both", "fanout", true, false, false, false, nil))
		s.declare("all", nil)
		must(t, s.channel().QueueBind("all", "", "both", false, nil))
	}
	for s, other := range map[*site]*site{a: b, b: a} {
		s.put("federation-upstream", "other", `"uri":%q`, other.uri())
		s.api("PUT policies/%2F/both", `{"pattern":"^both$","apply-to":"exchanges","definition":{"federation-upstream":"other"}}`)
	}
	a.awaitAPI("federation-links", `"status":"running"`)
	b.awaitAPI("federation-links", `"status":"running"`)
	// An echo would come before the next message of its link.
	var bodies []string
	for i, s := range []*site{a, b, a, b} {
		bodies = append(bodies, fmt.Sprint("m", i))
		s.publish("both", "", text(bodies[i]))
		a.awaitReady("all", i+1)
		b.awaitReady("all", i+1)
	}
	a.take("all", bodies...)
	b.take("all", bodies...)
}

func TestOnlyListedRemotesAreDialled(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	there, here := start(t), start(t)
	here.put("shovel", "s", `"src-uri":"amqp://","src-queue":"out","dest-uri":"amqp://guest:hush@%s","dest-queue":"in"`, there.amqp)
	here.awaitLinks(`"state":"waiting"`, "the setting remotes does not list it")
	admin.AwaitMetric(t, `polylog_problems_by_kind{kind="link"}`, 1, here.b)
	if n := admin.Metric(there.b, `polylog_connections_accepted_total{protocol="amqp"}`); n != 0 {
		t.Errorf("the other broker has had %v connections", n)
	}
	here.b.Setenv("POLYLOG_REMOTES", there.amqp)
	must(t, here.b.Restart())
	here.awaitLinks(`"state":"waiting"`, "403")
	if shown := here.b.Log() + here.api("GET polylog/links", ``) + here.api("GET overview", ``); strings.Contains(shown, "hush") {
		t.Errorf("the password is shown: %s", shown)
	}
}

func TestALinkLogsInByItsCertificate(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	there := siteOf(t, harness.Start(t, harness.Options{Alone: true, TLS: true}))
	there.api("PUT users/edge", `{"password_hash":"","tags":""}`)
	there.api("PUT permissions/%2F/edge", `{"configure":".*","write":".*","read":".*"}`)
	secure := there.b.TLS
	cert, key, err := secure.ClientFiles("edge")
	must(t, err)
	const shovel = `"src-uri":"amqp://","src-queue":"out","dest-uri":"amqps://%s?auth_mechanism=external","dest-queue":"in"`

	trusting := start(t, fmt.Sprintf(`{address: %q, ca: %q, cert: %q, key: %q}`, secure.AMQP, secure.CA, cert, key))
	trusting.declare("out", nil)
	trusting.send("out", "one")
	trusting.put("shovel", "s", shovel, secure.AMQP)
	there.awaitReady("in", 1)

	wary := start(t, secure.AMQP)
	wary.put("shovel", "s", shovel, secure.AMQP)
	wary.awaitLinks(`"state":"waiting"`, "certificate")
}

func TestAFormerUpstreamsQueueStopsFilling(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	a, b := start(t), start(t)
	here := start(t, a.amqp, b.amqp)
	here.api("PUT cluster-name", `{"name":"here"}`)
	here.declare("reader", nil)
	must(t, here.channel().QueueBind("reader", "", "amq.fanout", false, nil))
	here.put("federation-upstream", "a", `"uri":%q`, a.uri())
	here.put("federation-upstream", "b", `"uri":%q`, b.uri())
	here.api("PUT policies/%2F/p", `{"pattern":"^amq.fanout$","apply-to":"exchanges","definition":{"federation-upstream-set":"all"}}`)
	here.awaitCount(running, 2)
	admin.LoginSays(t, here.b, "link pause a", 0)
	time.Sleep(time.Minute) // of simulated time
	if log := here.b.Log(); strings.Contains(log, "leaves its queue") {
		t.Errorf("a pause gives a queue up: %s", log)
	}
	const queue = "federation: amq.fanout -> here"
	must(t, b.b.Stop())
	admin.LoginSays(t, here.b, "link delete b", 0)
	here.awaitLog("retrying the cleanup")
	must(t, b.b.Start())
	time.Sleep(time.Minute)
	awaitWithout(b, "queues?columns=name", "federation: ")
	awaitWithout(b, "exchanges?columns=name", "federation: ")

	a.publish("amq.fanout", "", text("kept"))
	here.put("federation-upstream", "a", `"uri":%q,"exchange":"amq.direct"`, a.uri())
	here.awaitLog(fmt.Sprintf("leaves its queue %q in ", queue))
	a.publish("amq.fanout", "", text("unbound"))
	a.awaitReady(queue, 1)
}

func TestAnotherAddressOfTheSameBrokerKeepsTheBacklog(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	nodes := harness.StartCluster(t, harness.ClusterOptions{}).Nodes
	here, there := start(t, nodes[0].AMQP, nodes[1].AMQP), siteOf(t, nodes[0])
	here.federate(there)
	here.awaitLinks(running)
	admin.LoginSays(t, here.b, "link pause up", 0)
	here.put("federation-upstream", "new", `"uri":%q`, siteOf(t, nodes[1]).uri())
	admin.LoginSays(t, here.b, "link pause new", 0)
	time.Sleep(time.Minute) // of simulated time
	there.publish("amq.fanout", "", text("kept"))
	admin.LoginSays(t, here.b, "link delete up", 0)
	time.Sleep(time.Minute)
	admin.LoginSays(t, here.b, "link resume new", 0)
	here.take("reader", "kept")
}

// federate makes the queue "reader" get the messages of an upstream's amq.fanout.
func (s *site) federate(from *site) {
	s.api("PUT cluster-name", `{"name":"twin"}`)
	s.declare("reader", nil)
	must(s.t, s.channel().QueueBind("reader", "", "amq.fanout", false, nil))
	s.put("federation-upstream", "up", `"uri":%q`, from.uri())
	s.api("PUT policies/%2F/p", `{"pattern":"^amq.fanout$","apply-to":"exchanges","definition":{"federation-upstream-set":"all"}}`)
}

func TestASecondBrokerOfOneNameTakesNothingFromTheFirst(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	aTwinWaits(t, start(t))
}

func TestACopyOfABrokerLeavesItsShovelsQueueAlone(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	there := start(t)
	first, dir := start(t, there.amqp), t.TempDir()
	first.put("shovel", "s", `"src-uri":%q,"src-exchange":"amq.fanout","dest-uri":"amqp://","dest-queue":"out"`, there.uri())
	first.awaitLinks(running)
	admin.LoginSays(t, first.b, "backup "+dir, 0)
	second := siteOf(t, harness.Start(t, harness.Options{Alone: true, Dir: dir, Env: []string{remotesEnv(there.amqp)}}))
	second.awaitLinks(`"state":"waiting"`, "polylog tier adopt")
	admin.LoginSays(t, second.b, "tier adopt", 0)
	second.awaitLinks(`"state":"waiting"`, "a restored copy")
	admin.LoginSays(t, second.b, "link delete s", 0)
	second.awaitLog("another consumer may be using it")
	for _, body := range []string{"one", "two"} {
		there.publish("amq.fanout", "", text(body))
	}
	first.take("out", "one", "two")
}

func aTwinWaits(t *testing.T, there *site) {
	first, second := start(t, there.amqp), start(t, there.amqp)
	first.federate(there)
	first.awaitLinks(running)
	second.federate(there)
	second.awaitLinks(`"state":"waiting"`, "cluster_name")
	admin.LoginSays(t, second.b, "link delete up", 0)
	second.awaitLog("another consumer may be using it")
	for _, body := range []string{"one", "two"} {
		there.publish("amq.fanout", "", text(body))
	}
	first.take("reader", "one", "two")
}

func TestARemoteStreamIsNeitherSkippedNorRepeated(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	aStreamIsFollowed(t, start(t))
}

// aStreamIsFollowed uses a definition that does not show its source to be a stream.
func aStreamIsFollowed(t *testing.T, there *site) {
	here := start(t, there.amqp)
	declare := func() { there.declare("again", amqp.Table{"x-queue-type": "stream"}) }
	declare()
	here.put("shovel", "s", `"src-uri":%q,"src-queue":"again","dest-uri":"amqp://","dest-queue":"in"`, there.uri())
	for _, round := range []struct {
		prefix string
		n      int
		isNew  bool
	}{{"first", 3, false}, {"more", 2, false}, {"longer", 8, true}, {"shorter", 2, true}, {"last", 1, false}} {
		here.awaitLinks(running)
		admin.LoginSays(t, here.b, "link pause s", 0)
		must(t, here.b.Restart())
		here.conn = nil
		if round.isNew {
			there.api("DELETE queues/%2F/again", ``)
			declare()
		}
		bodies := client.Numbered(round.prefix, round.n)
		there.send("again", bodies...)
		admin.LoginSays(t, here.b, "link resume s", 0)
		must(t, harness.Await(time.Minute, "the messages", func() error {
			return client.ExpectText(here.api("GET polylog/links", ``), fmt.Sprintf(`"moved":%d,`, round.n))
		}))
		here.take("in", bodies...)
	}
}

func TestANewLeaderWaitsForWhatAHungOneHoldsAtARemote(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	there := start(t)
	nodes := harness.StartCluster(t, harness.ClusterOptions{Env: []string{remotesEnv(there.amqp)}}).Nodes
	s := siteOf(t, nodes[0])
	s.declare("in", amqp.Table{"x-max-length": 1, "x-overflow": "reject-publish"})
	there.declare("out", nil)
	there.send("out", "full", "held", "ready")
	s.put("shovel", "s", `"src-uri":%q,"src-queue":"out","dest-uri":"amqp://","dest-queue":"in","src-prefetch-count":1`, there.uri())
	s.awaitLinks("would exceed")

	there.declare("shared", nil)
	s.put("shovel", "t", `"src-uri":%q,"src-queue":"shared","dest-uri":"amqp://","dest-queue":"rest"`, there.uri())
	other := there.channel()
	must(t, other.Qos(1, 0, false))
	_, err := other.Consume("shared", "", false, false, false, false, amqp.Table{"x-priority": 1})
	must(t, err)
	there.send("shared", "the other's", "before")
	s.awaitLinks(running)
	s.take("rest", "before")

	leader := s.awaitLeader(nodes)
	time.Sleep(time.Second) // of simulated time, in which the acknowledgements arrive
	must(t, nodes[leader].Pause())
	s = siteOf(t, nodes[(leader+1)%len(nodes)])
	time.Sleep(15 * time.Second)
	s.take("in", "full", "held", "ready")
	there.send("shared", "after")
	time.Sleep(time.Minute)
	s.take("rest", "after")
	must(t, nodes[leader].Resume())
}

func TestAQuietRemoteStreamsPastIsNotCarried(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	there := start(t)
	here := start(t, there.amqp)
	there.declare("stream", amqp.Table{"x-queue-type": "stream"})
	time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second))) // of simulated time
	there.send("stream", "in the same second")
	time.Sleep(10 * time.Millisecond)
	here.put("shovel", "s", `"src-uri":%q,"src-queue":"stream","dest-uri":"amqp://","dest-queue":"in"`, there.uri())
	here.awaitLinks(running)
	must(t, here.b.Kill())
	there.send("stream", "new")
	must(t, here.b.Start())
	here.conn = nil
	here.take("in", "new")
}

func TestAShovelPutsNoQueueInADeletedStreamsPlace(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	there := start(t)
	here := start(t, there.amqp)
	for i, from := range []*site{here, there} {
		put := func(queue string) {
			here.put("shovel", "s", `"src-uri":%q,"src-queue":%q,"dest-uri":"amqp://","dest-queue":"in"`, []string{"amqp://", there.uri()}[i], queue)
			time.Sleep(time.Minute) // of simulated time
		}
		from.declare("stream", amqp.Table{"x-queue-type": "stream"})
		put("stream")
		from.api("DELETE queues/%2F/stream", ``)
		time.Sleep(time.Minute)
		here.awaitLinks(`"state":"waiting"`, "has no queue")
		from.declare("stream", amqp.Table{"x-queue-type": "stream"})
		from.send("stream", "one")
		here.take("in", "one")
		put("missing")
		from.awaitReady("missing", 0)
	}
}

func TestAStreamInAQueuesPlaceIsReadFromItsBeginning(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	there := start(t)
	here := start(t, there.amqp)
	aStreamReplacesAQueue(t, here, here, "amqp://")
	aStreamReplacesAQueue(t, here, there, there.uri())
}

func aStreamReplacesAQueue(t *testing.T, here, from *site, uri string) {
	from.declare("changing", nil)
	from.send("changing", "queued")
	here.declare("in", nil)
	here.put("shovel", "s", `"src-uri":%q,"src-queue":"changing","dest-uri":"amqp://","dest-queue":"in"`, uri)
	here.take("in", "queued")
	admin.LoginSays(t, here.b, "link pause s", 0)
	must(t, here.b.Restart())
	here.conn = nil
	from.api("DELETE queues/%2F/changing", ``)
	from.declare("changing", amqp.Table{"x-queue-type": "stream"})
	from.send("changing", "streamed")
	admin.LoginSays(t, here.b, "link resume s", 0)
	here.take("in", "streamed")
}

func TestAnEditThatKeepsTheStartKeepsThePlace(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	there := start(t)
	here := start(t, there.amqp)
	remote := fmt.Sprintf("%q", there.uri())
	for from, uris := range map[*site][2]string{here: {`"amqp://"`, `"amqp://"`}, there: {remote, `["amqp://127.0.0.1:1",` + remote + `]`}} {
		put := func(uri, arguments string) {
			here.put("shovel", "s", `"src-uri":%s,"src-queue":"stream","src-consumer-args":{%s},"dest-uri":"amqp://","dest-queue":"in"`, uri, arguments)
		}
		from.declare("stream", amqp.Table{"x-queue-type": "stream"})
		put(uris[0], ``)
		time.Sleep(time.Minute) // of simulated time
		from.send("stream", "one")
		here.take("in", "one")
		admin.LoginSays(t, here.b, "link pause s", 0)
		time.Sleep(time.Minute)
		from.send("stream", "two")
		put(uris[1], `"x-priority":1,"x-stream-offset":"next"`)
		admin.LoginSays(t, here.b, "link resume s", 0)
		here.take("in", "two")
	}
}

func TestAShovelSaysThatItStandsBy(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	there := start(t)
	here := start(t, there.amqp)
	for from, uri := range map[*site]string{here: "amqp://", there: there.uri()} {
		from.declare("single", amqp.Table{"x-single-active-consumer": true})
		worker := from.channel()
		must(t, worker.Qos(1, 0, false))
		held, err := worker.Consume("single", "", false, false, false, false, nil)
		must(t, err)
		from.send("single", "one", "two")
		<-held
		here.put("shovel", "s", `"src-uri":%q,"src-queue":"single","dest-uri":"amqp://","dest-queue":"in"`, uri)
		time.Sleep(time.Minute) // of simulated time
		here.awaitLinks(`"state":"waiting"`, "the queue's single active consumer")
		must(t, worker.Close())
		time.Sleep(time.Minute)
		here.awaitLinks(running, `"moved":2`)
		admin.LoginSays(t, here.b, "link delete s", 0)
	}
}
