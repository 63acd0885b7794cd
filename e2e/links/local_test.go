package links

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

const running = `"state":"running"`

func TestAMoveTakesWhatWaitsAndEnds(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	s := start(t)
	s.declare("failed", nil)
	bodies := client.Numbered("m", 300)
	s.send("failed", bodies...)
	admin.LoginSays(t, s.b, "link add some -from queue:failed -to queue:jobs -limit 100", 0, "added")
	s.awaitAPI("parameters", "[]")
	s.awaitReady("jobs", 100)
	s.awaitReady("failed", 200)
	admin.LoginSays(t, s.b, "link add rest -from queue:failed -to queue:jobs -limit queue-length", 0, "added")
	s.awaitAPI("parameters", "[]")
	s.send("failed", "late")
	if d := s.take("jobs", bodies...)[299]; d.Exchange != "" || d.RoutingKey != "jobs" || d.Redelivered {
		t.Errorf("a moved message arrives as %+v", d)
	}
	s.take("failed", "late")
	admin.LoginSays(t, s.b, "link add circle -from queue:jobs -to queue:jobs", 1, "loop forever")
}

func TestAFullTargetMakesMessagesWaitInOrder(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	s := start(t)
	s.declare("in", amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": 1})
	s.declare("out", amqp.Table{"x-max-length": 10, "x-overflow": "reject-publish"})
	bodies := client.Numbered("m", 100)
	s.send("in", bodies...)
	s.shovel("s", `"src-queue":"in","dest-queue":"out"`)
	s.awaitLinks(`"state":"waiting"`, `"backlog":90`, `"moved":10`)
	time.Sleep(time.Minute) // of simulated time
	admin.AwaitMetric(t, `polylog_problems_by_kind{kind="link"}`, 1, s.b)
	s.awaitReady("in", 89) // the link holds only one
	s.take("out", bodies...)
	s.awaitLinks(running, `"backlog":0`)
	admin.AwaitMetric(t, `polylog_problems_by_kind{kind="link"}`, 0, s.b)
}

func TestAnUnroutableMessageIsKeptAndHoldsUpNoOther(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	s := start(t)
	s.declare("in", nil)
	s.declare("out", nil)
	ch := s.channel()
	must(t, ch.QueueBind("in", "#", "amq.topic", false, nil))
	must(t, ch.QueueBind("out", "known", "amq.direct", false, nil))
	for _, key := range []string{"known", "other", "known"} {
		s.publish("amq.topic", key, text(key))
	}
	s.shovel("s", `"src-queue":"in","dest-exchange":"amq.direct","dest-add-forward-headers":true,"dest-publish-properties":{"app_id":"link"}`)
	d := s.take("out", "known", "known")[0]
	if hops, _ := d.Headers["x-shovelled"].([]any); len(hops) != 1 || hops[0].(amqp.Table)["shovel-name"] != "s" || d.AppId != "link" {
		t.Errorf("the message arrives as %+v", d)
	}
	s.awaitLinks(running, `"moved":2`, `"undelivered":1`)
	must(t, ch.QueueBind("out", "other", "amq.direct", false, nil))
	s.api("POST polylog/topics/%2F/__undelivered/redrive", ``)
	s.take("out", "other")
}

func TestALinkKeepsItsPlaceInAStreamAndATopic(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	s := start(t)
	s.declare("stream", amqp.Table{"x-queue-type": "stream"})
	s.send("stream", "before")
	client.CreateTopic(t, s.b, "topic", 2)
	client.Produce(t, client.Kafka(t, s.b), client.Record("topic", 1, "first"))
	s.shovel("a", `"src-queue":"stream","dest-queue":"of-stream"`)
	s.awaitLinks(running)
	s.shovel("b", `"src-queue":"topic","dest-queue":"of-topic"`)
	s.awaitReady("of-topic", 1)
	for _, name := range []string{"a", "b"} {
		admin.LoginSays(t, s.b, "link pause "+name, 0, "paused")
	}
	s.send("stream", "one", "two")
	client.Produce(t, client.Kafka(t, s.b), client.Record("topic", 0, "second"))
	must(t, s.b.Kill())
	must(t, s.b.Start())
	s.conn = nil
	admin.LoginSays(t, s.b, "link list", 0, "paused 2 ", "paused 1 ")
	for _, name := range []string{"a", "b"} {
		admin.LoginSays(t, s.b, "link resume "+name, 0, "resumed")
	}
	s.take("of-stream", "one", "two")
	s.take("of-topic", "first", "second")
}

func TestALinkHasItsCreatorsRights(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	s := start(t)
	s.api("PUT vhosts/v", ``)
	s.api("PUT queues/v/out", `{"durable":true}`)
	s.api("PUT users/ann", `{"password":"guest","tags":"policymaker"}`)
	grant := func(vhost, read string) {
		s.api("PUT permissions/"+vhost+"/ann", `{"configure":"","write":".*","read":"`+read+`"}`)
	}
	grant("%2F", "^in$")
	s.declare("in", nil)
	const between = `{"value":{"src-uri":"amqp://","src-queue":"in","dest-uri":"amqp://guest:secret@/v","dest-queue":"out"}}`
	s.as("ann", 401, "PUT parameters/shovel/%2F/s", between)
	grant("v", "")
	s.as("ann", 201, "PUT parameters/shovel/%2F/s", between)
	s.send("in", "one")
	s.awaitLinks(running, `"moved":1`, `"creator":"ann"`)

	grant("%2F", "")
	s.send("in", "two")
	s.awaitLinks(`"state":"waiting"`, `"moved":1`, `"backlog":1`)
	admin.LoginSays(t, s.b, "link resume s", 0)
	s.awaitLinks(`"state":"waiting"`, `"creator":"ann"`, "refused")
	grant("%2F", "^in$")
	s.awaitLinks(running, `"moved":2`)

	shown := s.as("ann", 200, "GET parameters", ``, "dest-uri") + s.api("GET polylog/links", ``) + s.api("GET shovels", ``) + s.b.Log()
	if strings.Contains(shown, ":secret") {
		t.Errorf("the password is shown: %s", shown)
	}
	s.as("guest", 200, "GET definitions", ``, "guest:secret@")

	s.api("PUT users/ann", `{"password":"guest","tags":"management"}`)
	s.awaitLinks("no longer has permission to create links", "policymaker")
	s.api("DELETE users/ann", ``)
	s.api("PUT users/ann", `{"password":"guest","tags":"policymaker"}`)
	grant("%2F", ".*")
	grant("v", ".*")
	s.send("in", "three")
	s.awaitLinks("no longer has permission to create links", `"moved":2`)
	admin.LoginSays(t, s.b, "link resume s", 0)
	s.awaitLinks(running, `"moved":3`, `"creator":"guest"`)
}

func TestAShovelFromAnExchangeHasAQueueWhileItExists(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	s := start(t)
	s.shovel("s", `"src-exchange":"amq.topic","src-exchange-key":"a.*","dest-queue":"out"`)
	s.awaitLinks(running)
	s.api("POST polylog/links/%2F/shovel/s/pause", ``)
	s.publish("amq.topic", "b.x", text("no"))
	s.publish("amq.topic", "a.x", text("yes"))
	s.awaitLinks(`"state":"paused"`, `"backlog":1`)
	s.api("DELETE shovels/vhost/%2F/s/restart", ``)
	s.take("out", "yes")

	// Its backlog outlasts a change of its source, and the link outlasts the exchange.
	s.api("POST polylog/links/%2F/shovel/s/pause", ``)
	s.publish("amq.topic", "a.x", text("kept"))
	s.shovel("s", `"src-exchange":"own","dest-queue":"out"`)
	s.api("POST polylog/links/%2F/shovel/s/resume", ``)
	for _, body := range []string{"one", "two"} {
		s.awaitLinks(`"state":"waiting"`, "'own'")
		s.api("PUT exchanges/%2F/own", `{"type":"fanout"}`)
		s.awaitLinks(running)
		s.publish("amq.topic", "a.x", text("no"))
		s.publish("own", "", text(body))
		s.awaitLinks(`"backlog":0`)
		s.api("DELETE exchanges/%2F/own", ``)
	}
	s.take("out", "kept", "one", "two")
	s.api("DELETE shovels/vhost/%2F/s", ``)
	s.awaitAPI("queues?columns=name", `[{"name":"out"}`+"\n]")
}

func TestAFileThatIsImportedAgainLeavesALinkPaused(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := harness.Start(t, harness.Options{Alone: true})
	s := siteOf(t, b)
	const file = `{"queues":[{"vhost":"/","name":"in","arguments":{"x-max-length":5}}],"parameters":[{"vhost":"/","component":"shovel","name":"s",
		"value":{"src-uri":"amqp://","src-queue":"in","dest-uri":"amqp://","dest-queue":"out"}}]}`
	s.api("POST definitions?links=paused", file)
	s.send("in", "one")
	s.api("POST definitions", file)
	s.awaitLinks(`"state":"paused"`, `"backlog":1`)
	admin.LoginSays(t, b, "link resume s", 0)
	s.awaitLinks(running)
	s.take("out", "one")
}

func TestALocalLinkNeitherLosesNorRepeatsWhenLeadersDie(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	nodes := harness.StartCluster(t, harness.ClusterOptions{}).Nodes
	s := siteOf(t, nodes[0])
	s.declare("stream", amqp.Table{"x-queue-type": "stream"})
	s.declare("out", nil)
	bodies := client.Numbered("m", 600)
	s.send("stream", bodies...)
	s.shovel("a", `"src-queue":"stream","src-consumer-args":{"x-stream-offset":"first"},"dest-queue":"middle","src-prefetch-count":1`)
	s.shovel("b", `"src-queue":"middle","dest-queue":"out","src-prefetch-count":2`)
	for range 2 {
		s.awaitLinks(running)
		leader := s.awaitLeader(nodes)
		must(t, nodes[leader].Kill())
		s = siteOf(t, nodes[(leader+1)%len(nodes)])
		await(t, "a new leader", func() error { return admin.Writes(s.b) })
		must(t, nodes[leader].Start())
	}
	s.take("out", bodies...)
	s.send("stream", "last")
	s.take("out", "last")
}

func TestANewLeaderWaitsForWhatTheLostOneHeld(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	nodes := harness.StartCluster(t, harness.ClusterOptions{}).Nodes
	s := siteOf(t, nodes[0])
	s.declare("in", nil)
	s.declare("out", amqp.Table{"x-max-length": 1, "x-overflow": "reject-publish"})
	s.send("out", "full")
	s.send("in", "held", "ready")
	s.shovel("s", `"src-queue":"in","dest-queue":"out"`)
	s.awaitLinks("would exceed")
	leader := s.awaitLeader(nodes)
	must(t, nodes[leader].Kill())
	s = siteOf(t, nodes[(leader+1)%len(nodes)])
	await(t, "a new leader", func() error { return admin.Writes(s.b) })
	s.take("out", "full", "held", "ready")
}

// awaitLeader returns the index of the node that runs the links.
func (s *site) awaitLeader(nodes []*harness.Broker) (leader int) {
	s.t.Helper()
	await(s.t, "the node of the links", func() error {
		list := s.api("GET polylog/links", ``)
		leader = slices.IndexFunc(nodes, func(n *harness.Broker) bool { return strings.Contains(list, `"node":"`+n.Name+`"`) })
		if leader < 0 {
			return fmt.Errorf("there is none in %s", list)
		}
		return nil
	})
	return leader
}

func TestAShovelsBacklogOutlastsItsExchangeAndAnEdit(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	there := start(t)
	here := start(t, there.amqp)
	for i, from := range []*site{here, there} {
		uri := []string{"amqp://", there.uri()}[i]
		put := func(source string) {
			here.put("shovel", "s", `"src-uri":%q,%s,"dest-uri":"amqp://","dest-queue":"out"`, uri, source)
		}
		collect := func(body string) {
			from.api("PUT exchanges/%2F/own", `{"type":"fanout"}`)
			time.Sleep(time.Minute) // of simulated time
			here.awaitLinks(running)
			here.api("POST polylog/links/%2F/shovel/s/pause", ``)
			time.Sleep(time.Minute)
			from.publish("own", "", text(body))
		}
		put(`"src-exchange":"own"`)
		collect("stranded")
		from.api("DELETE exchanges/%2F/own", ``)
		here.api("POST polylog/links/%2F/shovel/s/resume", ``)
		here.take("out", "stranded")
		here.awaitLinks(`"state":"waiting"`, "'own'")

		collect("kept")
		put(`"src-queue":"other"`)
		here.awaitLog(`leaves its queue "shovel.s.`)
		time.Sleep(time.Minute)
		from.publish("own", "", text("unbound"))
		put(`"src-exchange":"own"`)
		here.api("POST polylog/links/%2F/shovel/s/resume", ``)
		here.awaitLinks(running)
		from.publish("own", "", text("new"))
		here.take("out", "kept", "new")
		put(`"src-queue":"other"`)
		awaitWithout(from, "queues?columns=name", "shovel.s.")
		here.api("DELETE shovels/vhost/%2F/s", ``)
	}
}

func TestAFederationDeletesNoQueueWithoutTheRight(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	s := start(t)
	queue := "queues/v/" + url.PathEscape("federation: amq.fanout -> here:/:amq.fanout")
	s.api("PUT cluster-name", `{"name":"here"}`)
	s.api("PUT vhosts/v", ``)
	s.api("PUT "+queue, `{"durable":true}`)
	s.api("PUT users/ann", `{"password":"guest","tags":"policymaker"}`)
	for _, vhost := range []string{"%2F", "v"} {
		s.api("PUT permissions/"+vhost+"/ann", `{"configure":"","write":"","read":""}`)
	}
	s.as("ann", 201, "PUT parameters/federation-upstream/%2F/up", `{"value":{"uri":"amqp:///v"}}`)
	s.api("PUT policies/%2F/p", `{"pattern":"^amq.fanout$","apply-to":"exchanges","definition":{"federation-upstream":"up"}}`)
	s.awaitLinks("refused")
	s.api("DELETE policies/%2F/p", ``)
	s.awaitLog("queue or session at the source may remain")
	s.as("guest", 200, "GET "+queue, ``)
}

func TestAnEditDropsTheOldBindingAlsoAfterARestart(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	s := start(t)
	s.shovel("s", `"src-exchange":"amq.direct","src-exchange-key":"old","dest-queue":"out"`)
	s.awaitLinks(running)
	admin.LoginSays(t, s.b, "link pause s", 0)
	s.shovel("s", `"src-exchange":"amq.direct","src-exchange-key":"new","dest-queue":"out"`)
	must(t, s.b.Restart())
	s.conn = nil
	admin.LoginSays(t, s.b, "link resume s", 0)
	s.awaitLinks(running)
	s.publish("amq.direct", "old", text("no"))
	s.publish("amq.direct", "new", text("yes"))
	s.take("out", "yes")
}

func TestTheMarkersOfTransactionsAreNoBacklog(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	s := start(t)
	client.CreateTopic(t, s.b, "topic", 1)
	producer := client.Kafka(t, s.b, kgo.TransactionalID("t"))
	must(t, producer.BeginTransaction())
	client.Produce(t, producer, client.Record("topic", 0, "one"))
	must(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
	s.shovel("s", `"src-queue":"topic","dest-queue":"out"`)
	s.awaitLinks(`"moved":1`, `"backlog":0`)
}

func TestAMoveBackIsNoDuplicate(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	s := start(t)
	s.declare("jobs", amqp.Table{"x-message-deduplication": true})
	s.declare("failed", nil)
	job := amqp.Publishing{Body: []byte("job"), MessageId: "1"}
	s.publish("", "jobs", job)
	s.take("jobs", "job")
	s.publish("", "failed", job)
	admin.LoginSays(t, s.b, "link add retry -from queue:failed -to queue:jobs -limit queue-length", 0)
	s.take("jobs", "job")
	s.publish("", "jobs", job)
	s.send("jobs", "no copy came before")
	s.take("jobs", "no copy came before")
}
