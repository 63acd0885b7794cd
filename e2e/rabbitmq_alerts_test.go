package e2e

import (
	"io"
	"net/http"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestRabbitMQsAlertsFindTheirSeries(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	nodes := harness.StartCluster(t, harness.ClusterOptions{}).Nodes
	b := nodes[0]
	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, "orders", nil)
	client.PublishConfirmed(t, conn, "orders", "one")
	client.CreateTopic(t, b, "events", 1)
	for _, vhost := range []string{"a", "b"} {
		admin.CallAPI(t, b.HTTP, "PUT vhosts/"+vhost, `{}`)
		admin.CallAPI(t, b.HTTP, "PUT queues/"+vhost+"/jobs", `{"durable":true}`)
	}

	if status, text := admin.Get(b, "/metrics/detailed?family=queue_metrics"); status != http.StatusForbidden {
		t.Errorf("a request without credentials gets %d: %s", status, text)
	}
	// scrape returns the series of all nodes, so a queue that two nodes report shows twice.
	scrape := func(query string) (series string) {
		for _, n := range nodes {
			res, err := http.Get("http://guest:guest@" + n.HTTP + "/metrics/detailed?" + query)
			must(t, err)
			text, err := io.ReadAll(res.Body)
			res.Body.Close()
			must(t, err)
			must(t, client.ExpectText(string(text), `rabbitmq_endpoint="detailed"} 1`))
			for line := range strings.Lines(string(text)) {
				if rest, ok := strings.CutPrefix(line, "rabbitmq_detailed_"); ok {
					series += rest
				}
			}
		}
		return series
	}
	await(t, "the queues' series", func() error {
		return client.ExpectText(scrape("family=queue_coarse_metrics&family=queue_metrics"),
			`queue_messages{vhost="/",queue="orders"} 1`, `queue_consumers{vhost="b",queue="jobs"} 0`)
	})
	const want = "queue_consumers{vhost=\"/\",queue=\"orders\"} 0\nqueue_consumers{vhost=\"b\",queue=\"jobs\"} 0\n"
	if got := scrape("family=queue_consumer_count&family=queue_consumer_count&family=other&vhost=%2F&vhost=b"); got != want {
		t.Errorf("got the series\n%swant\n%s", got, want)
	}

	for _, mandatory := range []bool{false, false, true} {
		must(t, ch.Publish("amq.direct", "nowhere", mandatory, false, amqp.Publishing{}))
	}
	admin.AwaitMetric(t, "rabbitmq_channel_messages_unroutable_dropped_total", 2, b)
	admin.AwaitMetric(t, "rabbitmq_channel_messages_unroutable_returned_total", 1, b)

	admin.AwaitMetric(t, `erlang_vm_dist_node_state{peer="n3"}`, 3, b)
	must(t, nodes[2].Kill())
	admin.AwaitMetric(t, `erlang_vm_dist_node_state{peer="n3"}`, 1, b)
	admin.AwaitMetric(t, "rabbitmq_unreachable_cluster_peers_count", 1, b)
}
