package imports_test

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

const allPermissions = `{"configure":".*","write":".*","read":".*"}`

func (j joinedSides) importSays(flags string, want int, words ...string) {
	j.t.Helper()
	importSays(j.t, j.b, "rabbitmq http://mover:"+sourcePassword+"@"+j.there.http+" -vhosts shop "+flags, want, words...)
}

func TestTheGateKnowsTheQueuesThatAreNotMigrated(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"billing": nil, "mail": nil, "polled": nil})
	defer j.join("-vhosts shop|crm -except-queues mail -here polled")()
	j.mayMove("-wait 1m", 0, "queue mail excluded", "vhost / excluded")
	j.mayMove("-only billing|mail", 1, "queue mail must wait: -queues or -except-queues")
	j.mayMove("-queue billing -queue biling -wait 2s", 1, "waiting: no import reports the queue biling")
	j.mayMove("-queue polled -to source", 1, "-here sends its messages to Polylog")
	j.mayMove("-to back", 1, "-to is polylog or source")

	j.there.put("vhosts/crm", "{}")
	j.there.put("queues/crm/billing", `{"durable":true}`)
	j.there.put("queues/crm/log", `{"durable":true,"arguments":{"x-queue-type":"stream"}}`)
	j.mayMove("", 1, "vhost crm must wait", "give it all permissions")
	j.mayMove("-queue billing", 1, "vhost 'crm' is not joined")
	j.mayMove("-vhost shop -queue billing", 0)
	j.there.put("permissions/crm/mover", allPermissions)
	j.mayMove("-vhost crm -queue billing -queue log -wait 1m", 0)
}

// failingProxy responds to its first requests with these statuses, and forwards the others.
func failingProxy(t *testing.T, target string, statuses ...int) (address string) {
	var requests atomic.Int64
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: target})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if i := int(requests.Add(1)) - 1; i < len(statuses) {
			w.WriteHeader(statuses[i])
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

func TestTheGateAndTheImporterOutlastABusyProxy(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"jobs": nil})
	busy := []int{http.StatusTooManyRequests, http.StatusRequestTimeout, http.StatusBadGateway}
	j.there.http = failingProxy(t, j.there.http, busy...)
	defer j.join("-amqp amqp://" + j.source.AMQP)()
	gate := func(flags string, want int, statuses ...int) {
		t.Helper()
		importSays(t, &harness.Broker{HTTP: failingProxy(t, j.b.HTTP, statuses...)}, "status -may-move -queue jobs "+flags, want, http.StatusText(statuses[0]))
	}
	gate("-wait 1m", 0, busy...)
	gate("", 1, busy...)
	gate("-wait 1m", 1, http.StatusForbidden)
}

func TestTheTagImpersonatorNeedsNoRestart(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"jobs": nil})
	defer j.join("")()
	worker := j.there.work("jobs")
	ch, _ := side{t, j.b.AMQP + "/shop", j.b.HTTP}.channel()
	must(t, ch.Publish("", "jobs", false, false, amqp.Publishing{UserId: "guest", Body: []byte("1")}))
	j.statusShows("the tag impersonator")
	j.there.put("users/mover", `{"password":"`+sourcePassword+`","tags":"administrator,impersonator"}`)
	next(t, worker, "1")
}

func TestAnAutoDeleteQueueIsReadyAtTheJoinAndKeepsItsRow(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, nil)
	stop := j.join("")
	ch, publisher := j.here.channel(), j.there.channel()
	_, err := ch.QueueDeclare("cache", true, true, false, false, nil)
	must(t, err)
	must(t, ch.QueueBind("cache", "cache.#", "events", false, nil))
	deliveries, err := ch.Consume("cache", "", true, false, false, false, nil)
	must(t, err)
	j.statusShows("queue cache has moved")
	stop()
	j.there.awaitQueues(false, "cache")
	defer j.join("")()
	must(t, publishNumbered(publisher, "cache", 0, 1))
	next(t, deliveries, "0")

	must(t, ch.Close())
	j.there.awaitQueues(false, "cache")
	j.mayMove("-queue cache -to source -wait 1m", 0)
}

func TestAPublisherIsNoticedByItsMessages(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"backlog": nil, "orders": nil})
	ch := j.there.channel()
	must(t, publishNumbered(ch, "backlog", 0, 3))
	stop := j.join("")
	j.here.work("backlog")
	j.here.work("orders")
	must(t, publishNumbered(ch, "orders", 0, 1))
	j.mayMove("-wait 1m", 0)
	j.statusShows("queue backlog has moved queue orders has moved: last published at the source at")
	stop()

	// A message arrives while -finish looks for connections.
	j.there.remove("connections/username/mover")
	publish := sync.OnceFunc(func() { side{t, j.source.AMQP + "/shop", j.source.HTTP}.publish("", "orders", "late") })
	finish := "-finish -definitions=false" + j.intercept("/api/vhosts/shop/connections", func(_ http.ResponseWriter, forward func()) {
		publish()
		forward()
	})
	j.importSays(finish, 1, "new messages have arrived at the source in 'orders' in vhost 'shop' (1)", "resume with -follow -both")
	j.importSays(finish, 0, "no longer joined")
}

func TestAShovelThatWouldLoseMessagesBlocksItsVhost(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"jobs": nil})
	const shovel = `{"value":{"src-uri":"amqp:///shop","src-exchange":"events","src-exchange-key":"#","dest-uri":"amqp://"`
	j.there.put("parameters/shovel/%2F/out", shovel+`}}`)
	defer j.join("")()
	j.statusShows("shovel out must wait")
	j.mayMove("-queue jobs", 1, "shovel 'out' in vhost '/' would LOSE messages")
	j.mayMove("-queue jobs -to source", 0)
	j.there.put("parameters/shovel/%2F/out", shovel+`,"dest-exchange":"amq.topic"}}`)
	j.mayMove("-wait 1m", 0)
}

// The test declares what a federation link of RabbitMQ declares at its upstream.
func TestFederationFromTheSourceGetsBothSidesMessages(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, nil)
	j.there.put("cluster-name", `{"name":"east"}`)
	j.here.put("cluster-name", `{"name":"east-new"}`)
	link := func(upstream rabbitSide, queue string) <-chan amqp.Delivery {
		ch := upstream.channel()
		client.Declare(t, ch, queue, nil)
		must(t, ch.ExchangeDeclare(queue+" A", "fanout", true, true, true, false, nil))
		must(t, ch.QueueBind(queue, "", queue+" A", false, nil))
		must(t, ch.ExchangeBind(queue+" A", "#", "events", false, amqp.Table{"x-bound-from": []any{amqp.Table{"hops": int16(1)}}}))
		return upstream.work(queue)
	}
	ownVhost := link(j.there, "federation: events -> east:crm:events")
	stop := j.join("")
	otherSite := link(j.here, "federation: events -> eastern")
	j.mayMove("-wait 1m", 0)
	for _, s := range []rabbitSide{j.here, j.there} {
		must(t, publishNumbered(s.channel(), "order", 0, 1))
		next(t, ownVhost, "0")
		next(t, otherSite, "0")
	}
	var cluster struct{ Name string }
	if must(t, j.here.get("cluster-name", &cluster)); cluster.Name != "east-new" {
		t.Errorf("the import has renamed the cluster to %q", cluster.Name)
	}
	stop()
	client.Declare(t, j.here.channel(), "federation: events -> east", nil)
	j.importSays("-both -dry-run", 1, "the source federates from this broker")
}

func TestADelayQueueIsNamedAndIsNotStranded(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"retry": {"x-message-ttl": 3_600_000}})
	j.there.put("policies/shop/retry", `{"pattern":"^retry$","definition":{"dead-letter-exchange":"amq.fanout"}}`)
	must(t, publishNumbered(j.there.channel(), "retry", 0, 2))
	j.importSays("-both -dry-run", 0, "the TTL restarts", "'retry' in vhost 'shop' (1h0m0s)")
	defer j.join("")()
	j.mayMove("-queue retry -wait 1m", 0, "may move: 2 messages are waiting at the source to expire")
}

func TestIgnoringPrioritiesBlocksTheGateOnlyIfItDisplacesAPolicy(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	quorum := amqp.Table{"x-queue-type": "quorum"}
	j := newJoinedSides(t, map[string]amqp.Table{"jobs": quorum, "capped": quorum})
	j.there.put("operator-policies/shop/cap", `{"pattern":"capped","apply-to":"queues","definition":{"max-length":9}}`)
	defer j.join("")()
	startInProcess(t, j.b, "policy set -vhost shop -operator -apply-to quorum_queues -priority 1 fifo .* ignore-priorities=true").ends(t, 0)
	j.mayMove("-queue jobs -wait 1m", 0, "queue capped must wait: the brokers treat its messages differently")
	ch := j.here.channel()
	for i, body := range []string{"first", "second"} {
		must(t, ch.Publish("", "jobs", false, false, amqp.Publishing{Priority: uint8(1 + 8*i), Body: []byte(body)}))
	}
	must(t, publishNumbered(ch, "jobs", 0, 1))
	next(t, j.here.work("jobs"), "first")
	j.here.remove("operator-policies/shop/fifo")
	j.here.put("operator-policies/shop/cap", `{"pattern":"capped","apply-to":"queues","definition":{"max-length":9,"ignore-priorities":true}}`)
	j.mayMove("-wait 1m", 0)
}
