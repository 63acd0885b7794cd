package rabbitmq

import (
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/gateway/management/polylog"
	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

func TestObjectMetricsShowWhatTheCallerMaySee(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	leads := true
	f.Cluster.Self = func(bool) stats.Node { return stats.Node{Leads: leads} }
	f.want(201, "PUT vhosts/v", ``)
	f.addUser("app", "management", ".*")
	f.want(201, "PUT queues/v/a%22%5C%0A%FF", ``)
	f.want(201, "PUT queues/%2F/hidden", `{"durable":true,"arguments":{"x-ack-policy":"retain"}}`)
	f.publishTo("amq.default", "hidden", 3)
	f.want(200, "POST queues/%2F/hidden/get", `{"count":1,"ackmode":"ack_requeue_false","encoding":"auto"}`)
	hidden, _ := f.Topics.Find("/", "hidden")
	txn, err := f.Groups.Committing("readers", hidden, 0, []int64{2})
	if err == nil {
		_, err = f.Store.Commit(t.Context(), txn)
	}
	if err != nil {
		t.Fatal(err)
	}
	check := func(caller httpcall.Caller, absent string, lines ...string) {
		t.Helper()
		w := httptest.NewRecorder()
		polylog.ServeObjects(f.Stats, caller, w, httptest.NewRequest("GET", "/", nil))
		for _, line := range lines {
			if text := w.Body.String(); !strings.Contains(text, line+"\n") || strings.Contains(text, absent) {
				t.Fatalf("%s should get %s and nothing with %s:\n%s", caller.Name(), line, absent, text)
			}
		}
	}
	const published = `rabbitmq_exchange_messages_published_total{vhost="/",exchange=""} 3`
	check(httpcall.Caller{}, "__claims", published,
		`polylog_queue_backlog_messages{vhost="/",queue="hidden"} 2`, `polylog_group_lag_records{vhost="/",group="readers",topic="hidden"} 1`)
	check(httpcall.Caller{Table: f.Table, Identity: access.Identity{Name: "app"}}, `vhost="/"`,
		`rabbitmq_queue_messages{vhost="v",queue="a\"\\\n`+"\uFFFD"+`"} 0`)
	leads = false
	check(httpcall.Caller{}, "_ready{", published)
}
