package imports_test

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// These tests are about the queues and bindings that an importer has not copied yet.

func TestFinishWaitsForQueuesAndBindingsThatOnlyTheSourceHas(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"jobs": nil})
	j.join("")()
	ch := j.there.channel()
	client.Declare(t, ch, "new", nil)
	must(t, ch.QueueBind("jobs", "late", "events", false, nil))
	must(t, ch.ExchangeBind("amq.fanout", "onward", "events", false, nil))
	j.there.remove("connections/username/mover")
	j.importSays("-finish", 1, "NOT finished", "queue 'new' in vhost 'shop': it exists only at the source",
		"binding of 'events' to 'jobs' by 'late'", "binding of 'events' to 'amq.fanout' by 'onward'")
	j.join("")()
	j.finish()
	if !j.here.hasBinding("jobs", "late") {
		t.Error("the resumed importer has not copied the binding")
	}
}

func TestFinishIgnoresDeletedAndTemporaryObjects(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"unbound": nil, "deleted": nil})
	there := j.there.channel()
	must(t, there.ExchangeDeclare("transient", "topic", false, false, false, false, nil))
	must(t, there.QueueBind("unbound", "key", "transient", false, nil))
	j.join("")()
	j.here.remove("queues/shop/deleted")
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
			proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: j.there.http})
			api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Method == http.MethodPost && strings.HasPrefix(r.URL.Path, "/api/bindings/") && !isFixed.Load() {
					w.WriteHeader(status)
					return
				}
				proxy.ServeHTTP(w, r)
			}))
			defer api.Close()
			j.there.http = api.Listener.Addr().String()
			flags := " -amqp amqp://" + j.source.AMQP
			run := j.there.follow(j.b, "-both"+flags)
			run.soonSays(t, "both sides are joined")
			must(t, j.here.asWorker().QueueBind("jobs", "late", "events", false, nil))
			const binding = "binding of 'events' to 'jobs' by 'late'"
			j.statusShows("queue jobs must wait", "fix the "+binding, "queue mail may move")
			run.cancel()
			run.ends(t, map[int]int{http.StatusInternalServerError: 1}[status]) // a 404 is no conflict
			j.importSays("-finish -there .*"+flags, 1, "NOT rolled back", binding+" in vhost 'shop': it exists only here")
			isFixed.Store(true)
			j.importSays("-finish -there .*"+flags, 0, "is rolled back")
			if !j.there.hasBinding("jobs", "late") {
				t.Error("the source lacks the binding")
			}
		})
	}
}
