package imports_test

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// These tests are about the queues and bindings that an importer has not copied yet.

// intercept puts a proxy in front of the source's API, which passes the requests that match a
// pattern to handle. It returns the flags that an importer then needs.
func (j *joinedSides) intercept(pattern string, handle func(w http.ResponseWriter, forward func())) (flags string) {
	proxy, routes := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: j.there.http}), http.NewServeMux()
	routes.Handle("/", proxy)
	routes.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) { handle(w, func() { proxy.ServeHTTP(w, r) }) })
	api := httptest.NewServer(routes)
	j.t.Cleanup(api.Close)
	j.there.http = api.Listener.Addr().String()
	return " -amqp amqp://" + j.source.AMQP
}

func TestFinishWaitsForQueuesAndBindingsThatOnlyTheSourceHas(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"jobs": nil, "log": {"x-queue-type": "stream"}})
	j.join("")()
	ch := j.there.channel()
	client.Declare(t, ch, "new", nil)
	client.Declare(t, ch, "audit", amqp.Table{"x-queue-type": "stream"})
	must(t, ch.QueueBind("audit", "", "amq.headers", false, amqp.Table{"kind": "a"}))
	must(t, ch.QueueBind("jobs", "late", "events", false, nil))
	must(t, ch.ExchangeBind("amq.fanout", "onward", "events", false, nil))
	j.there.remove("connections/username/mover")
	j.importSays("-finish", 1, "nothing was finished", "only the source has the queue 'new' in vhost 'shop'",
		"binding of 'events' to 'jobs' by 'late'", "binding of 'events' to 'amq.fanout' by 'onward'",
		`to 'audit' by '' in vhost 'shop' with the arguments {"kind":"a"}`)
	must(t, publishNumbered(j.there.channel(), "log", 0, 3)) // a finished stream would not get these
	j.join("")()
	j.finish()
	if !j.here.hasBinding("jobs", "late") {
		t.Error("the resumed importer has not copied the binding")
	}
}

func TestFinishNoticesABindingThatIsMadeMeanwhile(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"jobs": nil})
	j.join("")()
	ch, source := j.there.channel(), j.there
	bindAndLeave := sync.OnceFunc(func() {
		must(t, ch.QueueBind("jobs", "late", "events", false, nil))
		source.remove("connections/username/mover")
	})
	flags := j.intercept("GET /api/vhosts/shop/connections", func(_ http.ResponseWriter, forward func()) { bindAndLeave(); forward() })
	j.importSays("-finish"+flags, 1, "NOT finished", "only the source has the binding of 'events' to 'jobs' by 'late'")
}

func TestAVhostWithASkippedStreamStaysJoined(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"jobs": nil})
	j.join("")()
	const stream = `{"durable":true,"arguments":{"x-queue-type":"stream"}}`
	j.there.put("queues/shop/log", stream)
	j.there.remove("connections/username/mover")
	j.importSays("-finish", 1, "declare it here")
	j.here.put("queues/shop/log", stream)
	must(t, j.there.channel().QueueBind("log", "late", "events", false, nil))
	j.there.remove("connections/username/mover")
	j.importSays("-finish", 1, "only the source has the binding of 'events' to 'log'")
}

func TestFinishChecksEveryVhostBeforeItChangesOne(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"jobs": nil})
	j.there.put("vhosts/zoo", "{}")
	j.there.put("permissions/zoo/mover", allPermissions)
	ch := j.here.furnish(nil)
	_, err := ch.QueueDeclare("private", false, false, true, false, nil)
	must(t, err)
	must(t, ch.QueueBind("private", "key", "events", false, nil))
	stop := j.join("")
	j.there.awaitQueues(true, "polylog.for.private")
	stop()
	stop = j.join("-vhosts zoo")
	j.importSays("-finish -vhosts shop|zoo", 1, "vhost 'zoo': another importer")
	stop()
	j.there.put("queues/zoo/late", `{"durable":true}`)
	j.importSays("-finish -vhosts shop|zoo", 1, "only the source has the queue 'late' in vhost 'zoo'")
	must(t, j.there.get("queues/shop/polylog.for.private", new(struct{})))
}

func TestARollbackChecksEveryVhostBeforeItChangesOne(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"jobs": nil})
	j.there.put("vhosts/zoo", "{}")
	j.there.put("permissions/zoo/mover", allPermissions)
	j.join("")()
	must(t, j.here.asWorker().QueueBind("jobs", "late", "events", false, nil))
	j.there.put("vhosts/unmigrated", "{}")
	const rollBack = "-finish -there .* -vhosts shop|unmigrated|zoo"
	stop := j.join("-vhosts zoo")
	j.importSays(rollBack, 1, "vhost 'zoo': another importer")
	stop()
	j.there.remove("connections/username/mover")
	j.importSays("-finish -vhosts zoo", 0)
	j.importSays(rollBack+" -dry-run", 1, "vhost 'zoo': an earlier -finish")
	j.importSays(rollBack, 1, "vhost 'zoo': an earlier -finish")
	if j.there.hasBinding("jobs", "late") {
		t.Error("a refused rollback has changed the source")
	}
	j.join("-vhosts zoo")()
	j.here.remove("permissions/zoo/guest")
	j.importSays(rollBack, 1, "vhost 'zoo': cannot tell whether it has migrated")
	j.here.put("permissions/zoo/guest", allPermissions)
	j.importSays(rollBack, 0, "vhost 'shop' is rolled back", "vhost 'zoo' is rolled back")
}

func TestARollbackRefusesStreamsThatWereWrittenToHere(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	stream := amqp.Table{"x-queue-type": "stream"}
	j := newJoinedSides(t, map[string]amqp.Table{"adopted": stream, "log": stream, "quiet": stream})
	j.here.put("vhosts/shop", "{}")
	j.here.put("polylog/topics/shop/adopted", "")
	must(t, publishNumbered(j.there.channel(), "quiet", 0, 3))
	j.join("")()
	j.finish()
	must(t, publishNumbered(j.here.channel(), "log", 0, 3))
	j.join("")()
	client.Declare(t, j.here.channel(), "new", stream)
	client.Declare(t, j.here.channel(), "empty", stream)
	j.here.put("polylog/topics/shop/kafka", "")
	here := side{t, j.b.AMQP + "/shop", j.b.HTTP}
	here.publish("", "adopted", "only here")
	here.publish("", "new", "only here")
	here.publish("", "kafka", "not a stream")
	j.importSays("-finish -there .*", 1, "cannot return those: adopted, log, new;")
	j.importSays("-finish -there .* -except-queues adopted|log|new", 0, "is rolled back")
}

func TestARollbackNoticesAStreamThatIsWrittenToMeanwhile(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"jobs": nil})
	j.join("")()
	client.Declare(t, j.here.channel(), "log", amqp.Table{"x-queue-type": "stream"})
	// The rollback copies this binding after its first check of the streams.
	must(t, j.here.asWorker().QueueBind("jobs", "late", "events", false, nil))
	here := side{t, j.b.AMQP + "/shop", j.b.HTTP}
	flags := j.intercept("POST /api/bindings/", func(_ http.ResponseWriter, forward func()) {
		here.publish("", "log", "only here")
		forward()
	})
	j.importSays("-finish -there .*"+flags, 1, "cannot return those: log;")
}

// withSlowBind starts an importer, and binds keys here. It returns when the source has the copies,
// while the last response is still on its way.
func withSlowBind(t *testing.T, delay time.Duration, keys ...string) (j joinedSides, flags string, stop func()) {
	t.Parallel()
	sim.Only(t, 1)
	j = newJoinedSides(t, map[string]amqp.Table{"jobs": nil})
	var binds atomic.Int64
	isCopied := make(chan struct{})
	flags = j.intercept("POST /api/bindings/", func(_ http.ResponseWriter, forward func()) {
		if forward(); binds.Add(1) == int64(len(keys)) {
			close(isCopied)
			time.Sleep(delay) // simulated
		}
	})
	stop = j.join(flags)
	ch := j.here.asWorker()
	for _, key := range keys {
		must(t, ch.QueueBind("jobs", key, "events", false, nil))
	}
	<-isCopied
	return j, flags, stop
}

func TestAStoppedImporterRecordsItsLastCopies(t *testing.T) {
	j, flags, stop := withSlowBind(t, time.Second, "brief")
	stop()
	j.here.remove("bindings/shop/e/events/q/jobs/brief")
	j.there.remove("connections/username/mover")
	j.importSays("-finish"+flags, 0, "no longer joined")
}

func TestAHungRequestLeavesTimeToRecordTheOtherCopies(t *testing.T) {
	j, flags, stop := withSlowBind(t, time.Minute, "a", "b")
	stop()
	j.here.remove("bindings/shop/e/events/q/jobs/a")
	j.here.remove("bindings/shop/e/events/q/jobs/b")
	run := startImport(t, j.b, "rabbitmq http://mover:"+sourcePassword+"@"+j.there.http+" -vhosts shop -finish"+flags)
	run.ends(t, 1)
	if hasA, hasB := run.says("by 'a'") == nil, run.says("by 'b'") == nil; hasA == hasB {
		t.Errorf("-finish names a: %t, b: %t; only the copy without a response is unrecorded", hasA, hasB)
	}
}

func TestAnImporterRecordsNothingAfterItHasLostItsLock(t *testing.T) {
	j, flags, stop := withSlowBind(t, 3*time.Second, "brief")
	j.here.remove("bindings/shop/e/events/q/jobs/brief")
	j.there.remove("connections/username/mover")
	time.Sleep(time.Second) // simulated
	stop()
	j.importSays("-finish"+flags, 1, "only the source has the binding of 'events' to 'jobs' by 'brief'")
}

func TestFinishIgnoresDeletedAndTemporaryObjects(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"unbound": nil, "deleted": nil, "retyped": nil})
	there := j.there.channel()
	must(t, there.ExchangeDeclare("transient", "topic", false, false, false, false, nil))
	must(t, there.QueueBind("unbound", "key", "transient", false, nil))
	j.join("")()
	j.here.remove("queues/shop/deleted")
	j.here.remove("queues/shop/retyped")
	j.here.put("queues/shop/retyped", `{"durable":true,"arguments":{"x-queue-type":"quorum"}}`)
	j.here.remove("bindings/shop/e/events/q/unbound/unbound.%2523")
	j.here.remove("bindings/shop/e/transient/q/unbound/key")
	client.Declare(t, there, "expiring", amqp.Table{"x-expires": int32(3600_000)})
	must(t, there.QueueBind("expiring", "key", "events", false, nil))
	j.finish()
	if j.here.hasBinding("unbound", "unbound.#") {
		t.Error("a deleted binding is back")
	}
}

func TestARefusedBindingHoldsTheGateAndTheRollback(t *testing.T) {
	for _, status := range []int{http.StatusNotFound, http.StatusInternalServerError} {
		t.Run(http.StatusText(status), func(t *testing.T) {
			t.Parallel()
			sim.Only(t, 1)
			j := newJoinedSides(t, map[string]amqp.Table{"jobs": nil, "mail": nil})
			var isFixed atomic.Bool
			flags := j.intercept("POST /api/bindings/", func(w http.ResponseWriter, forward func()) {
				if isFixed.Load() {
					forward()
				} else {
					w.WriteHeader(status)
				}
			})
			run := j.there.follow(j.b, "-both"+flags)
			run.soonSays(t, "both sides are joined")
			must(t, j.here.asWorker().QueueBind("jobs", "late", "events", false, nil))
			const binding = "binding of 'events' to 'jobs' by 'late'"
			j.statusShows("queue jobs must wait", "fix the "+binding, "queue mail may move")
			run.cancel()
			run.ends(t, map[int]int{http.StatusInternalServerError: 1}[status]) // a 404 is no conflict
			j.importSays("-finish -there .*"+flags, 1, "only Polylog has the "+binding)
			isFixed.Store(true)
			j.importSays("-finish -there .*"+flags, 0, "is rolled back")
			if !j.there.hasBinding("jobs", "late") {
				t.Error("the source lacks the binding")
			}
		})
	}
}
