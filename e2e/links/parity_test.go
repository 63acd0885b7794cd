package links

import (
	"cmp"
	"fmt"
	"os"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// playParity has the same outcome whether Polylog or RabbitMQ runs the links here.
func playParity(t *testing.T, here, there *site) {
	here.put("federation-upstream", "up", `"uri":%q,"reconnect-delay":1,"consumer-tag":"named"`, there.uri())
	here.api("PUT policies/%2F/p", `{"pattern":"^app","apply-to":"queues","definition":{"federation-upstream":"up"}}`)
	for name, flag := range map[string]bool{"app.transient": false, "app.auto-delete": true} {
		for _, s := range []*site{here, there} {
			_, err := s.channel().QueueDeclare(name, flag, flag, false, false, amqp.Table{"x-max-length": 9})
			must(t, err)
			there.awaitReady(name, 0)
		}
	}

	jobs := here.worker("app.jobs", 1)
	there.awaitAPI("consumers", `"named"`)
	there.send("app.jobs", "long")
	job := client.Next(t, jobs)
	upstream := there.channel()
	await(t, "the end of the link's consumer", func() error {
		q, err := upstream.QueueDeclarePassive("app.jobs", true, false, false, false, nil)
		if err != nil || q.Consumers == 0 {
			return err
		}
		if here.b == nil { // RabbitMQ notices a busy worker only once a message waits for it
			there.send("app.jobs", "extra")
		}
		return fmt.Errorf("the upstream has %d consumers", q.Consumers)
	})
	_, err := upstream.QueuePurge("app.jobs", false)
	must(t, err)
	there.send("app.jobs", "one", "two")
	if here.b != nil {
		here.awaitLinks(`"backlog":2,`)
	}
	there.take("app.jobs", "one", "two")
	there.send("app.jobs", "next")
	for string(job.Body) != "next" {
		must(t, job.Ack(false))
		job = client.Next(t, jobs)
	}

	const password = `a^|{}[]<> "b`
	there.api("PUT users/odd", fmt.Sprintf(`{"password":%q,"tags":""}`, password))
	there.api("PUT permissions/%2F/odd", `{"configure":".*","write":".*","read":".*"}`)
	there.declare("odd", nil)
	there.send("odd", "one")
	here.declare("odd", nil)
	here.put("shovel", "odd", `"src-uri":%q,"src-queue":"odd","dest-uri":"amqp://","dest-queue":"odd","add-timestamp-header":true,"reconnect-delay":0.5`,
		"amqp://odd:"+password+"@"+there.amqp)
	if d := here.take("odd", "one")[0]; d.Headers["x-shovelled-timestamp"] == nil {
		t.Errorf("the message has the headers %v", d.Headers)
	}

	there.api("PUT vhosts/team@prod", `{}`)
	there.api("PUT permissions/team@prod/guest", `{"configure":".*","write":".*","read":".*"}`)
	here.put("shovel", "at", `"src-uri":"amqp://guest:guest@%s/team@prod","src-queue":"at","dest-uri":"amqp://","dest-queue":"odd"`, there.amqp)
	there.awaitAPI("consumers", `"team@prod"`)
}

// worker declares a queue and consumes from it.
func (s *site) worker(queue string, prefetch int) <-chan amqp.Delivery {
	s.declare(queue, nil)
	ch := s.channel()
	must(s.t, ch.Qos(prefetch, 0, false))
	jobs, err := ch.Consume(queue, "", false, false, false, false, nil)
	must(s.t, err)
	return jobs
}

func TestLinksBehaveLikeRabbitMQs(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	there := start(t)
	playParity(t, start(t, there.amqp), there)
	aRefusedOwnQueueNamesTheRemedy(t, there)
	aRefusedUserIDIsRemoved(t, there)
}

func TestSoakLinksComparedWithRabbitMQ(t *testing.T) {
	seed.Soak(t)
	t.Setenv("ERL_FLAGS", "-rabbit channel_tick_interval 500") // how often it checks consumer timeouts
	_, rabbit := startRabbitMQ(t, "# plugin rabbitmq_federation_management", "# plugin rabbitmq_shovel_management",
		"collect_statistics_interval = 500")
	run := func(name string, scene func(*testing.T, *site)) {
		t.Run(name, func(t *testing.T) { scene(t, rabbit.within(t)) })
	}
	run("blocked targets", blockedTargetsCostNoReturns)
	run("consumer timeouts", timeoutsCostOneReturn)
	run("moves", func(t *testing.T, there *site) { movesAreExact(t, there, 10) })
	run("own queue", aRefusedOwnQueueNamesTheRemedy)
	run("user-id", aRefusedUserIDIsRemoved)
	run("Polylog runs the links", func(t *testing.T, there *site) {
		here := start(t, there.amqp)
		playParity(t, here, there)
		redeliveriesGetPrefetch(t, here, there, "classic", 7)
		redeliveriesGetPrefetch(t, here, there, "quorum", 1)
	})
	run("RabbitMQ runs the links", func(t *testing.T, here *site) {
		here.api("DELETE queues/%2F/app.jobs", ``)
		there := start(t)
		playParity(t, here, there)
		redeliveriesGetPrefetch(t, here, there, "classic", 7)
	})
}

func aRefusedOwnQueueNamesTheRemedy(t *testing.T, there *site) {
	here := start(t, there.amqp)
	there.api("PUT users/narrow", `{"password":"guest","tags":""}`)
	const without, with = `^amq\.`, `^amq\.|^shovel\.`
	for i, p := range [][]any{{without, without, without}, {without, with, with}, {with, without, with}, {with, with, without}} {
		there.api("PUT permissions/%2F/narrow", fmt.Sprintf(`{"configure":%q,"write":%q,"read":%q}`, p...))
		here.put("shovel", fmt.Sprint(i), `"src-uri":"amqp://narrow:guest@%s","src-exchange":"amq.fanout","dest-uri":"amqp://","dest-queue":"in"`, there.amqp)
		here.awaitLog(fmt.Sprintf(`"%d" in vhost "/" waits: "a shovel from an exchange uses a named queue, so grant`, i))
	}
	there.api("PUT permissions/%2F/narrow", fmt.Sprintf(`{"configure":%[1]q,"write":%[1]q,"read":%[1]q}`, with))
	here.awaitCount(running, 4)
}

func aRefusedUserIDIsRemoved(t *testing.T, there *site) {
	here := start(t, there.amqp)
	there.api("PUT users/other", `{"password":"guest","tags":""}`)
	there.api("PUT permissions/%2F/other", `{"configure":".*","write":".*","read":".*"}`)
	there.declare("signed", nil)
	here.declare("out", nil)
	for _, body := range []string{"one", "two"} {
		here.publish("", "out", amqp.Publishing{Body: []byte(body), UserId: "guest"})
	}
	here.put("shovel", "s", `"src-uri":"amqp://","src-queue":"out","dest-uri":"amqp://other:guest@%s","dest-queue":"signed"`, there.amqp)
	all := there.take("signed", "one", "two")
	client.ExpectFields(t, "|", all[0].UserId, all[1].UserId)
}

func TestAFederatedQueueLeavesTheBacklogUpstream(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	there := start(t)
	single := start(t, there.amqp)
	nodes := harness.StartCluster(t, harness.ClusterOptions{Env: []string{remotesEnv(there.amqp)}}).Nodes
	for i, c := range []struct {
		here, from *site
		uri        string
	}{
		{single, there, there.uri()}, {single, single, "amqp://"},
		{siteOf(t, nodes[0]), there, there.uri()}, {siteOf(t, nodes[1]), there, there.uri()}, {siteOf(t, nodes[2]), there, there.uri()},
	} {
		name, upstream, bodies := fmt.Sprint("jobs", i), fmt.Sprint("upstream", i), client.Numbered("m", 40)
		c.from.declare(upstream, nil)
		c.from.send(upstream, bodies...)
		jobs := c.here.worker(name, 2)
		c.here.put("federation-upstream", name, `"uri":%q,"queue":%q`, c.uri, upstream)
		c.here.api("PUT policies/%2F/"+name, fmt.Sprintf(`{"pattern":%q,"apply-to":"queues","definition":{"federation-upstream":%[1]q}}`, name))
		for n, body := range bodies {
			job := client.Next(t, jobs)
			if n < 2 {
				time.Sleep(2 * time.Second) // of simulated time, for a long job
				if surplus := len(bodies) - n - 2 - client.Ready(t, c.from.channel(), upstream); surplus != 0 {
					t.Errorf("%s has taken %d jobs more than its worker's prefetch", name, surplus)
				}
			}
			client.ExpectFields(t, body, string(job.Body))
			must(t, job.Ack(false))
		}
	}
}

func TestABusyWorkerDoesNotDeleteAnAutoDeleteUpstream(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	there := start(t)
	here, bodies := start(t, there.amqp), client.Numbered("m", 8)
	ch := here.channel()
	_, err := ch.QueueDeclare("jobs", true, true, false, false, nil)
	must(t, cmp.Or(err, ch.Qos(1, 0, false)))
	jobs, err := ch.Consume("jobs", "", false, false, false, false, nil)
	must(t, err)
	here.put("federation-upstream", "up", `"uri":%q,"prefetch-count":2`, there.uri())
	here.api("PUT policies/%2F/p", `{"pattern":"^jobs$","apply-to":"queues","definition":{"federation-upstream":"up"}}`)
	there.awaitConsumer("jobs")
	there.send("jobs", bodies...)
	for _, body := range bodies {
		job := client.Next(t, jobs)
		time.Sleep(2 * time.Second) // of simulated time
		client.ExpectFields(t, body+"|0", string(job.Body), client.Ready(t, ch, "jobs"))
		must(t, job.Ack(false))
	}
}

func TestALinkFromAnExchangeNeedsAllItsPermissions(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	for component, value := range map[string]string{
		"shovel":              `"src-uri":"amqp://","src-exchange":"amq.topic","src-exchange-key":"k","dest-uri":"amqp://","dest-queue":"out"`,
		"federation-upstream": `"uri":"amqp://","exchange":"amq.topic"`,
	} {
		s := start(t)
		s.declare("out", nil)
		must(t, s.channel().QueueBind("out", "k", "amq.direct", false, nil))
		s.api("PUT policies/%2F/p", `{"pattern":"^amq.direct$","apply-to":"exchanges","definition":{"federation-upstream":"s"}}`)
		s.api("PUT users/ann", `{"password":"guest","tags":"policymaker"}`)
		grant := func(p ...any) {
			s.api("PUT permissions/%2F/ann", fmt.Sprintf(`{"configure":%q,"write":%q,"read":%q}`, p[:3]...))
			s.api("PUT topic-permissions/%2F/ann", fmt.Sprintf(`{"exchange":"amq.topic","write":".*","read":%q}`, p[3]))
		}
		const all, own, others = ".*", "^(shovel|federation|out)", "^(amq|out)"
		grant(all, all, all, all)
		s.as("ann", 201, "PUT parameters/"+component+"/%2F/s", `{"value":{`+value+`}}`)
		for _, p := range [][]any{{all, all, own, all}, {all, all, others, all}, {all, others, all, all}, {others, all, all, all}, {all, all, all, "^x"}} {
			time.Sleep(time.Second) // of simulated time, in which the link renews its bindings
			s.awaitLinks(running)
			grant(p...)
			s.publish("amq.topic", "k", text("secret"))
			time.Sleep(10 * time.Second)
			s.awaitLinks(waiting, "refused")
			client.ExpectEmpty(t, s.channel(), "out")
			grant(all, all, all, all)
			s.take("out", "secret")
		}
	}
}

func TestLinkAddValidatesItsArguments(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	s := start(t)
	s.declare("out", nil)
	s.declare("plain", nil)
	s.declare("stream", amqp.Table{"x-queue-type": "stream"})
	s.send("stream", "zero", "one", "two")
	for arguments, want := range map[string]string{
		"queue:stream -start soon": "-start must be", "queue:stream -start -1": "-start must be", "queue:plain -limit all": "-limit must be",
		"exchange:amq.topic -start first": "is an exchange", "queue:plain -start first": "is a queue",
	} {
		admin.LoginSays(t, s.b, "link add s -to queue:out -from "+arguments, 1, want)
	}
	admin.LoginSays(t, s.b, "link add early -to queue:out -from queue:later", 0, "waits until the queue later")
	admin.LoginSays(t, s.b, "link add s -to queue:out -from queue:stream -start 1", 0)
	s.take("out", "one", "two")
}

func TestAPassiveDeclarationDescribesAStreamToALink(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	s := start(t)
	s.declare("stream", amqp.Table{"x-queue-type": "stream"})
	q, err := s.channel().QueueDeclarePassive("stream", true, false, false, false, amqp.Table{"x-polylog-queue-info": true})
	must(t, err)
	client.ExpectFields(t, `{"stream":true,"partitions":1}`, q.Name)
}

func TestSoakLinksWorkWithTheTenthReleaseAtEitherEnd(t *testing.T) {
	seed.Soak(t)
	released := os.Getenv("E2E_RELEASED")
	if released == "" {
		seed.Needs(t, "the git history", harness.FindRelease(harness.TenthRelease))
		var err error
		released, err = harness.BuildReleased(t.TempDir(), harness.TenthRelease)
		must(t, err)
	}
	for _, binaries := range [][2]string{{released, ""}, {"", released}} {
		there := siteOf(t, harness.Start(t, harness.Options{Alone: true, Binary: binaries[0]}))
		here := siteOf(t, harness.Start(t, harness.Options{Alone: true, Binary: binaries[1], Env: []string{remotesEnv(there.amqp)}}))
		there.declare("stream", amqp.Table{"x-queue-type": "stream"})
		client.CreateTopic(t, there.b, "topic", 2)
		producer := client.Kafka(t, there.b)
		client.Produce(t, producer, client.Record("topic", 1, "the past"))
		for name, arguments := range map[string]string{"stream": "", "topic": `"x-stream-offset":"next"`} {
			here.put("shovel", name, `"src-uri":%q,"src-queue":%q,"src-consumer-args":{%s},"dest-uri":"amqp://","dest-queue":%[2]q`, there.uri(), name, arguments)
		}
		here.awaitCount(running, 2)
		client.Produce(t, producer, client.Record("topic", 0, "one"))
		here.awaitReady("topic", 1)
		must(t, here.b.Stop())
		there.send("stream", "one")
		client.Produce(t, producer, client.Record("topic", 1, "two"))
		must(t, here.b.Start())
		here.conn = nil
		here.take("stream", "one")
		here.take("topic", "one", "two")
	}
}
