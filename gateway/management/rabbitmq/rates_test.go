package rabbitmq

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// stopClock returns a function that lets a sampleStep pass, and samples.
func (f fixture) stopClock() (step func()) {
	var steps atomic.Int64
	start := time.Now()
	f.Now = func() time.Time { return start.Add(time.Duration(steps.Load()) * stats.SampleStep) }
	return func() {
		steps.Add(1)
		f.SampleQueues(f.t.Context())
		f.SampleGroups(f.t.Context())
		f.SampleNode(f.t.Context())
	}
}

func (f fixture) publishTo(exchange, key string, n int) {
	f.t.Helper()
	for range n {
		f.want(200, "POST exchanges/%2F/"+exchange+"/publish", `{"routing_key":"`+key+`","payload":"","payload_encoding":"string"}`)
	}
}

func TestMessageBytesFollowTheBacklog(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.want(201, "PUT queues/%2F/q", ``)
	const body, overheadMax = 10_000, 200
	check := func(messages int) {
		t.Helper()
		var q struct {
			Bytes int `json:"message_bytes"`
		}
		err := json.Unmarshal([]byte(f.want(200, "GET queues/%2F/q", ``, `"message_bytes":`)), &q)
		if err != nil || q.Bytes < messages*body || q.Bytes > messages*(body+overheadMax) {
			t.Errorf("%d messages have %d bytes (%v)", messages, q.Bytes, err)
		}
	}
	check(0)
	for range 3 {
		f.want(200, "POST exchanges/%2F/amq.default/publish", `{"routing_key":"q","payload":"`+strings.Repeat("x", body)+`","payload_encoding":"string"}`)
	}
	check(3)
	f.want(200, "POST queues/%2F/q/get", `{"count":1,"ackmode":"ack_requeue_false","encoding":"auto"}`)
	check(2)
	f.want(204, "DELETE queues/%2F/q/contents", ``)
	check(0)
}

func TestQueuesAndExchangesHaveCountsAndRates(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	step := f.stopClock()
	declare := func() {
		f.want(201, "PUT exchanges/%2F/x", `{"type":"fanout"}`)
		for _, name := range []string{"a", "b"} {
			f.want(201, "PUT queues/%2F/"+name, ``)
			f.want(201, "POST bindings/%2F/e/x/q/"+name, `{}`)
		}
	}
	declare()
	f.publishTo("x", "", 5)
	step() // What came before the first sample has no rate.
	f.want(200, "GET queues/%2F/a", ``, `"publish":5,"publish_details":{"rate":0}`)

	f.publishTo("x", "", 10)
	f.want(200, "POST queues/%2F/a/get", `{"count":5,"ackmode":"ack_requeue_false","encoding":"auto"}`)
	step()
	f.want(200, "GET queues/%2F/a", ``, `"publish":15,"publish_details":{"rate":2}`, `"deliver_get":5,"deliver_get_details":{"rate":1}`,
		`"messages":10,"messages_details":{"rate":1}`)
	f.want(200, "GET exchanges/%2F?name=x&page=1", ``, `"publish_in":15,"publish_in_details":{"rate":2},"publish_out":30,"publish_out_details":{"rate":4}`)
	f.want(200, "GET overview", ``, `"messages":25,"messages_details":{"rate":3}`, `"backlog":25`, `"exchanges":8`)
	f.want(200, "GET queues?page=1&columns=idle_since", ``, `"items":[{},{}]`)

	used := f.Now().UTC().Format(idleFormat)
	step()
	f.want(200, "GET queues/%2F/a", ``, `"publish":15,"publish_details":{"rate":0}`, `"idle_since":"`+used)

	for _, path := range []string{"exchanges/%2F/x", "queues/%2F/a", "queues/%2F/b"} {
		f.want(204, "DELETE "+path, ``)
	}
	declare()
	step()
	f.want(200, "GET queues/%2F/a", ``, `"deliver_get":0,`)
	f.want(200, "GET exchanges/%2F/x", ``, `"publish_in":0,"publish_in_details":{"rate":0}`)
	if n := len(f.ExchangeCounts()); n > 0 {
		t.Errorf("%d counters of deleted objects are left", n)
	}
}

// Lists are sorted and summed by the census, and show what Describe says.
func TestCensusAgreesWithTheQueues(t *testing.T) {
	t.Parallel()
	f, ctx := newFixture(t), t.Context()
	for _, policy := range []string{"delete", "until-read", "retain"} {
		f.want(201, "PUT queues/%2F/"+policy, `{"durable":true,"arguments":{"x-ack-policy":"`+policy+`"}}`)
		f.publishTo("amq.default", policy, 10)
		q, err := f.Queues.Find("/", policy, "")
		if err != nil || q.Topic().AckPolicy.String() != policy {
			t.Fatalf("the queue with the policy %s: %v", policy, err)
		}
		h := f.Queues.NewHolder("test", nil)
		var leases []queue.Lease
		for range 6 {
			q.Get(ctx, h, false, func(d *queue.Delivery) { leases = append(leases, d.Lease) })
		}
		h.Settle(ctx, leases[1:4])
		h.Requeue(ctx, leases[4:5], queue.Nacked)
		queueStats, err := f.Queues.Census(ctx)
		if got := queueStats.Of(q.Topic()); err != nil || got != (queue.Depth{Ready: 5, Unacknowledged: 2, Appended: 10}) {
			t.Errorf("%s: %+v, %v", policy, got, err)
		}
		q.Get(ctx, h, true, func(*queue.Delivery) {})
		f.want(200, "GET queues/%2F/"+policy, ``, `"messages_ready":4,`, `"get":6,`, `"get_no_ack":1,`, `"ack":3,`, `"redeliver":1,`)
	}
}

// declareMany declares queues, of which the i-th has i%depths messages.
func (f fixture) declareMany(n, depths int) {
	numbers := make([]int, n)
	for i := range numbers {
		numbers[i] = i
	}
	err := api.InParallel(numbers, func(i int) error {
		t, err := f.Topics.Create(f.t.Context(), topic.Spec{Namespace: "/", Name: fmt.Sprint("queue-", i), Partitions: 1, AckPolicy: topic.Delete})
		if err != nil || i%depths == 0 {
			return err
		}
		return appendEmpty(f.t.Context(), f.Store, t, i%depths)
	})
	if err != nil {
		f.t.Fatal(err)
	}
}

func TestTotalsOfManyQueuesComeFromTheLastSample(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	step := f.stopClock()
	f.declareMany(stats.ManyQueues+1, 1)
	step()
	f.publishTo("amq.default", "queue-7", 1)
	f.want(200, "GET overview", ``, `"backlog":0`)
	f.want(200, "GET queues?page=1&page_size=1&sort=messages&sort_reverse=true&columns=name", ``, `[{"name":"queue-7"}]`)
	step()
	f.want(200, "GET overview", ``, `"backlog":1`, `"queues":2001`)
}

func TestOverviewSumsTheNodesAndTellsOfALostOne(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	var received atomic.Int64
	f.Cluster.Self = func(bool) stats.Node {
		return stats.Node{Connections: map[string]int64{"mqtt": 1}, Counters: map[string]int64{"mqtt_in": received.Load()}}
	}
	f.Cluster.Problems = func() []stats.Problem { return []stats.Problem{{Kind: "cluster", Severity: stats.SeverityWarning}} }
	step := f.stopClock()
	late := f.addNodes(1)[0]
	for i := range 3 {
		received.Add(50)
		if step(); i > 0 {
			late.SampleNode(t.Context())
		}
	}
	f.want(200, "GET overview?history=true", ``, `"connections":2,"in":300,"in_details":{"rate":20}`, `"mqtt_in":[0,10,20]`,
		`"problems":[{"kind":"node","severity":"error","node":"silent"`, `new node.","manual":"docs/operate/cluster.md#check-fault-tolerance-before-a-rolling-restart"},{"kind":"cluster","severity":"warning","problem":"","next_step":"","manual":"docs/operate/cluster.md#add-remove-and-replace-nodes"}]`)
	f.addUser("plain", "management", "-")
	f.as("plain").want(200, "GET overview", ``, `"polylog":{"backlog":0,"problems":[]}`)

	for range stats.HistoryMax {
		step()
	}
	if history := f.Report(stats.Question{History: true}).History["mqtt_in"]; !slices.Equal(history, make([]float64, stats.HistoryMax)) {
		t.Errorf("the history is %v", history)
	}
}

func TestDepthSamplesAnswerLengthsAge(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.want(201, "PUT queues/%2F/q", ``)
	step := f.stopClock()
	for range 4 { // the samples are 0, 1, 2 and 3, and the current depth replaces the last
		step()
		f.publishTo("amq.default", "q", 1)
	}
	sample := func(depth int, secondsAgo int64) string {
		return fmt.Sprintf(`{"sample":%d,"timestamp":%d}`, depth, f.Now().UnixMilli()-1000*secondsAgo)
	}
	for query, want := range map[string][]string{
		"columns=messages_details&lengths_age=99999999999999":           {sample(4, 0), sample(2, 5), sample(1, 10), sample(0, 15)},
		"columns=messages_ready_details&lengths_age=60&lengths_incr=10": {sample(4, 0), sample(1, 10)},
		"columns=messages_unacknowledged_details&lengths_age=5":         {sample(0, 0), sample(0, 5)},
	} {
		for _, path := range []string{"queues?", "queues/%2F/q?"} {
			f.want(200, "GET "+path+query, ``, `"samples":[`+strings.Join(want, ",")+`]`)
		}
	}
	f.want(200, "GET queues/%2F/q?columns=messages_details&lengths_age=60&lengths_incr=10", ``, `"avg":2.5,"avg_rate":0.3,`)
	f.want(200, "GET queues/%2F/q?columns=messages_details&lengths_age=600&lengths_incr=60", ``, `"avg":4,"avg_rate":0.2,`)
	f.want(200, "GET queues/%2F/q?columns=messages_details&lengths_age=8&lengths_incr=8", ``, `"avg":2.5,"avg_rate":0.3,`)
	for _, query := range []string{"", "?lengths_age=-1", "?lengths_age=x"} {
		if got := f.want(200, "GET queues"+query, ``); strings.Contains(got, "samples") {
			t.Errorf("%q gives samples: %s", query, got)
		}
	}
}
