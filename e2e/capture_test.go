package e2e

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/internal/traffic"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// captureScene is a broker whose topic "all" captures every publish, and a channel with confirms.
type captureScene struct {
	client.Confirmer
	t    *testing.T
	b    *harness.Broker
	seen int // records that expect has checked
}

func newCaptureScene(t *testing.T) *captureScene {
	t.Parallel()
	harness.SimulateCluster(t)
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv}, STOMP: true})
	admin.CommandSays(t, b, "topic create all capture.exchanges=.*", 0)
	s := &captureScene{t: t, b: b}
	s.connect()
	return s
}

func (s *captureScene) connect() {
	s.Confirmer = client.NewConfirmer(s.t, client.OpenChannel(s.t, client.DialAMQP(s.t, s.b)))
	must(s.t, s.Confirm(false))
}

func (s *captureScene) queue(name string, args amqp.Table, exchanges ...string) {
	client.Declare(s.t, s.Channel, name, args)
	for _, x := range exchanges {
		must(s.t, s.QueueBind(name, "k", x, false, nil))
	}
}

func (s *captureScene) send(exchange, key, body string, headers amqp.Table) {
	s.t.Helper()
	s.Sends(exchange, key, amqp.Publishing{Body: []byte(body), Headers: headers}, true)
}

// expect checks the records since its last call, each written as exchange/key:body.
func (s *captureScene) expect(want ...string) {
	s.t.Helper()
	must(s.t, s.b.Settle())
	var got []string
	await(s.t, fmt.Sprint("the captured records ", want), func() error {
		got = nil
		for _, r := range client.FetchAll(s.t, s.b, "all")[s.seen:] {
			got = append(got, fmt.Sprintf("%s/%s:%s", lastHeader(r, "x-exchange"), lastHeader(r, "x-routing-key"), strings.TrimSpace(string(r.Value))))
		}
		if len(got) < len(want) {
			return fmt.Errorf("captured %q", got)
		}
		return nil
	})
	if !slices.Equal(got, want) {
		s.t.Fatalf("captured %q, want %q", got, want)
	}
	s.seen += len(got)
}

func TestCaptureStoresEachPublishOnce(t *testing.T) {
	s := newCaptureScene(t)
	must(t, s.ExchangeDeclare("late", "direct", true, false, false, false, amqp.Table{"alternate-exchange": "amq.fanout"}))
	s.queue("a", nil, "amq.fanout")
	s.queue("b", nil, "amq.fanout")
	must(t, s.QueueBind("all", "k", "amq.direct", false, nil))
	s.send("", "a", "default", nil)
	s.send("late", "k", "alternate", nil)
	s.send("", "a", "cc", amqp.Table{"CC": []any{"b"}})
	s.send("amq.direct", "k", "bound", nil)
	s.expect("/a:default", "late/k:alternate", "/a:cc", "amq.direct/k:bound")
	s.Holds("b", 2)
	for _, want := range []string{"|a|map[]", "late|k|map[]"} {
		d := client.Get(t, s.Channel, "a")
		client.ExpectFields(t, want, d.Exchange, d.RoutingKey, d.Headers)
	}

	must(t, errors.Join(s.b.Kill(), s.b.Start()))
	s.connect()
	newCrosser(t, s.b).send("/queues/a", amqp10.NewMessage([]byte("1.0")))
	must(t, client.DialSTOMP(t, s.b.STOMP).Send("/queue/a", "stomp"))
	admin.CallAPI(t, s.b.HTTP, "POST exchanges/%2F/late/publish", `{"routing_key":"k","properties":{},"payload":"http","payload_encoding":"string"}`)
	s.expect("/a:1.0", "/a:stomp", "late/k:http")
}

func TestCaptureLeavesUnroutableMessagesUnroutable(t *testing.T) {
	s := newCaptureScene(t)
	returns := s.NotifyReturn(make(chan amqp.Return, 2))
	must(t, s.Publish("amq.direct", "k", true, false, amqp.Publishing{Body: []byte("returned")}))
	s.send("", "nobody", "dropped", nil)
	client.ExpectFields(t, "returned|0", string(client.Arrival(t, returns).Body), len(returns))

	sender, err := newCrosser(t, s.b).NewSender(t.Context(), "/exchanges/amq.direct/k", nil)
	must(t, err)
	receipt, err := sender.SendWithReceipt(t.Context(), amqp10.NewMessage([]byte("released")), nil)
	must(t, err)
	state, err := receipt.Wait(t.Context())
	if _, released := state.(*amqp10.StateReleased); !released {
		t.Errorf("the outcome is %T, %v", state, err)
	}
	answer := admin.CallAPI(t, s.b.HTTP, "POST exchanges/%2F/amq.direct/publish", `{"routing_key":"k","properties":{},"payload":"http","payload_encoding":"string"}`)
	must(t, client.ExpectText(answer, `"routed":false`))
	s.expect("amq.direct/k:returned", "/nobody:dropped", "amq.direct/k:released", "amq.direct/k:http")
}

func TestCaptureSkipsWhatEveryQueueRefuses(t *testing.T) {
	s := newCaptureScene(t)
	admin.CommandSays(t, s.b, "topic create keyed capture.exchanges=.* record.key=message-id -partitions 2", 0)
	s.queue("full", amqp.Table{"x-max-length": 0, "x-overflow": "reject-publish"}, "amq.fanout", "amq.direct")
	s.queue("once", amqp.Table{"x-message-deduplication": true}, "amq.direct")
	s.queue("open", nil, "amq.fanout")
	s.queue("checked", amqp.Table{"x-schema-validation": "id"})
	for _, size := range []int{0, 8 << 10} { // small messages are copied, and large ones share a batch
		m := func(body, id string) amqp.Publishing {
			return amqp.Publishing{Body: []byte(body + strings.Repeat(" ", size)), Headers: amqp.Table{"x-deduplication-header": fmt.Sprint(id, size)}}
		}
		s.Sends("", "full", m("refused", "a"), false)
		s.Sends("", "checked", m("invalid", "a"), false)
		s.Sends("amq.fanout", "k", m("partly", "a"), false)
		s.Sends("amq.direct", "k", m("first", "a"), false)
		s.Sends("amq.direct", "k", m("retry", "a"), false)
		s.expect("amq.fanout/k:partly", "amq.direct/k:first")

		tx := client.OpenChannel(t, client.DialAMQP(t, s.b)) // puts them into one log transaction
		must(t, tx.Tx())
		for _, id := range []string{"b", "a", "c", "b", "d"} {
			must(t, tx.Publish("", "once", false, false, m(id, id)))
		}
		must(t, tx.TxCommit())
		s.expect("/once:b", "/once:c", "/once:d")
	}
	if n := len(client.FetchAll(t, s.b, "keyed")); n != s.seen {
		t.Errorf("the topic with record.key has %d records, want %d", n, s.seen)
	}
}

func TestCaptureWaitsForTheCommit(t *testing.T) {
	s := newCaptureScene(t)
	s.queue("q", nil)
	tx, stomp := client.OpenChannel(t, client.DialAMQP(t, s.b)), client.DialSTOMP(t, s.b.STOMP)
	publish := func(key, body string) error {
		return tx.Publish("", key, false, false, amqp.Publishing{Body: []byte(body)})
	}
	must(t, errors.Join(tx.Tx(), publish("q", "rolled back"), tx.TxRollback(), publish("nobody", "amqp")))
	must(t, errors.Join(stomp.Call("BEGIN", "", "transaction:t"), stomp.Write("SEND", "stomp", "destination:/queue/q", "transaction:t")))
	s.send("", "q", "plain", nil)
	must(t, errors.Join(tx.TxCommit(), stomp.Call("COMMIT", "", "transaction:t")))
	s.expect("/q:plain", "/nobody:amqp", "/q:stomp")
}

func TestCaptureStoresDelayedMessagesWhenDue(t *testing.T) {
	s := newCaptureScene(t)
	for _, name := range []string{"later", "also", "unbound"} {
		must(t, s.ExchangeDeclare(name, "x-delayed-message", true, false, false, false, amqp.Table{"x-delayed-type": "fanout"}))
	}
	must(t, errors.Join(s.ExchangeBind("later", "", "amq.fanout", false, nil), s.ExchangeBind("also", "", "amq.fanout", false, nil)))
	s.queue("q", nil, "later", "also")
	soon := amqp.Table{"x-delay": 1}
	s.send("later", "k", "tomorrow", amqp.Table{"x-delay": 86_400_000})
	s.send("unbound", "k", "unroutable", soon)
	s.send("amq.fanout", "k", "two delays", soon)
	client.AwaitReady(t, s.Channel, "q", 2)
	s.expect("unbound/k:unroutable", "amq.fanout/k:two delays")

	s.queue("now", nil, "amq.fanout")
	s.send("amq.fanout", "k", "now and later", soon)
	client.AwaitReady(t, s.Channel, "q", 4)
	s.expect("amq.fanout/k:now and later")

	for _, delay := range []time.Duration{time.Hour, 100 * time.Millisecond} {
		m := amqp10.NewMessage([]byte(delay.String()))
		m.Annotations = amqp10.Annotations{"x-opt-delivery-time": time.Now().Add(delay).UnixMilli()}
		newCrosser(t, s.b).send("/queues/q", m)
	}
	s.expect("/q:100ms")

	s.queue("retry", amqp.Table{"x-dead-letter-exchange": "later"})
	s.send("", "retry", "dead letter", soon)
	must(t, client.Get(t, s.Channel, "retry").Reject(false))
	client.AwaitReady(t, s.Channel, "q", 6)
	s.expect("/retry:dead letter")
}

func TestCaptureSkipsWhatIsNoNewPublish(t *testing.T) {
	s := newCaptureScene(t)
	s.queue("q", nil, "amq.topic")
	device := client.DialPaho(t, s.b, "#")
	admin.CommandSays(t, s.b, "topic create routed route.exchange=amq.default mqtt.topic=false", 0)
	admin.CommandSays(t, s.b, "topic set q mqtt.topic=false", 0)
	must(t, s.b.Settle())
	tx := client.Kafka(t, s.b, kgo.TransactionalID("t"))
	must(t, tx.BeginTransaction())
	for _, producer := range []*kgo.Client{client.Kafka(t, s.b), tx} {
		client.Produce(t, producer, &kgo.Record{Topic: "routed", Key: []byte("q"), Value: []byte("kafka")})
	}
	must(t, tx.EndTransaction(t.Context(), kgo.TryCommit))
	s.send("amq.topic", "k", "amqp", nil)
	m := client.Arrival(t, device.Messages)
	client.ExpectFields(t, "k|amqp|[]", m.Topic, string(m.Payload), m.Properties.User)
	device.Send(&paho.Publish{Topic: "k", QoS: 1, Payload: []byte("mqtt")})
	client.ExpectFields(t, "mqtt", string(client.Arrival(t, device.Messages).Payload))
	s.queue("moved", nil)
	admin.LoginSays(t, s.b, "link add local -from queue:q -to queue:moved", 0)
	client.AwaitReady(t, s.Channel, "moved", 4)

	s.queue("server", nil)
	responses, err := s.Consume("amq.rabbitmq.reply-to", "", true, false, false, false, nil)
	must(t, err)
	s.Sends("", "server", amqp.Publishing{Body: []byte("request"), ReplyTo: "amq.rabbitmq.reply-to"}, true)
	s.send("", client.Get(t, s.Channel, "server").ReplyTo, "response", nil)
	client.Next(t, responses)
	s.expect("amq.topic/k:amqp", "/server:request")
}

func TestCaptureSeesAnotherVhostOnlyThroughALink(t *testing.T) {
	s := newCaptureScene(t)
	admin.CallAPI(t, s.b.HTTP, "PUT vhosts/other", `{}`)
	for name, target := range map[string]string{"a": `"dest-queue":"q"`, "b": `"dest-exchange":"amq.direct","dest-exchange-key":"k"`} {
		s.queue("q", nil, "amq.direct")
		admin.CallAPI(t, s.b.HTTP, "PUT queues/other/"+name, `{"durable":true}`)
		admin.CallAPI(t, s.b.HTTP, "PUT parameters/shovel/%2F/"+name,
			fmt.Sprintf(`{"value":{"src-uri":"amqp:///other","src-queue":%q,"dest-uri":"amqp://",%s}}`, name, target))
	}
	for queue, want := range map[string]string{"a": "/q:m", "b": "amq.direct/k:m"} {
		admin.CallAPI(t, s.b.HTTP, "POST exchanges/other/amq.default/publish",
			fmt.Sprintf(`{"routing_key":%q,"properties":{},"payload":"m","payload_encoding":"string"}`, queue))
		s.expect(want)
	}
}

func TestCaptureStoresWhatLinksBringFromAnotherBroker(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	remote := &captureScene{t: t, b: harness.Start(t, harness.Options{Alone: true})}
	s := &captureScene{t: t, b: harness.Start(t, harness.Options{Env: []string{admin.SecretEnv, "POLYLOG_REMOTES=[" + remote.b.AMQP + "]"}})}
	admin.CommandSays(t, s.b, "topic create all capture.exchanges=.*", 0)
	for _, side := range []*captureScene{s, remote} {
		side.connect()
		must(t, side.ExchangeDeclare("shared-events", "direct", true, false, false, false, nil))
		side.queue("shared-jobs", nil)
		side.queue("q", nil)
	}
	uri := "amqp://guest:guest@" + remote.b.AMQP
	admin.CallAPI(t, s.b.HTTP, "PUT parameters/shovel/%2F/pull", fmt.Sprintf(`{"value":{"src-uri":%q,"src-queue":"q","dest-uri":"amqp://","dest-queue":"q"}}`, uri))
	remote.send("", "q", "shovel", nil)
	s.expect("/q:shovel")

	s.queue("q", nil, "shared-events")
	admin.CallAPI(t, s.b.HTTP, "PUT parameters/federation-upstream/%2F/up", fmt.Sprintf(`{"value":{"uri":%q}}`, uri))
	admin.CallAPI(t, s.b.HTTP, "PUT policies/%2F/shared", `{"pattern":"^shared-","definition":{"federation-upstream":"up"}}`)
	await(t, "the upstream binding", func() error {
		return client.ExpectText(admin.CallAPI(t, remote.b.HTTP, "POST exchanges/%2F/shared-events/publish",
			`{"routing_key":"k","properties":{},"payload":"exchange","payload_encoding":"string"}`), `"routed":true`)
	})
	s.expect("shared-events/k:exchange")

	_, err := s.Consume("shared-jobs", "", true, false, false, false, nil)
	must(t, err)
	remote.queue("shared-jobs", nil, "amq.direct")
	remote.send("amq.direct", "k", "queue", nil)
	s.expect("/shared-jobs:queue")
}

func TestCaptureBlocksPublishersOnAFullDiskAndMissesNothing(t *testing.T) {
	t.Parallel()
	nodes := traffic.StartBacklog(t, "--set", "storage.segment_bytes=1MiB").Nodes
	s := &captureScene{t: t, b: nodes[0]}
	admin.LoginSays(t, s.b, "topic create all capture.exchanges=.*", 0)
	s.connect()
	s.queue("q", nil)
	s.send("", "q", "before", nil)
	free := traffic.Occupy(t, s.b, int(admin.Metric(s.b, "polylog_disk_free_bytes"))-12<<20)
	admin.AwaitMetric(t, "polylog_log_disk_full", 1, nodes...)

	conn := client.DialAMQP(t, s.b)
	ch, blocked := client.OpenChannel(t, conn), conn.NotifyBlocked(make(chan amqp.Blocking, 16))
	must(t, ch.Confirm(false))
	unroutable, err := ch.PublishWithDeferredConfirm("", "nobody", false, false, amqp.Publishing{Body: []byte("blocked")})
	must(t, errors.Join(err, ch.Publish("", "q", false, false, amqp.Publishing{Body: []byte("behind")})))
	client.Arrival(t, blocked)
	s.expect("/q:before")
	if unroutable.Acked() {
		t.Error("a publish is confirmed before it is captured")
	}
	free()
	s.expect("/nobody:blocked", "/q:behind")
	client.AwaitReady(t, s.Channel, "q", 2)
	if !unroutable.Wait() {
		t.Error("the captured publish is not confirmed")
	}
}

func TestOnlyAdministratorsCapture(t *testing.T) {
	s := newCaptureScene(t)
	admin.CallAPI(t, s.b.HTTP, "PUT users/app", `{"password":"sesame","tags":"policymaker"}`)
	admin.CallAPI(t, s.b.HTTP, "PUT permissions/%2F/app", `{"configure":".*","read":"^own","write":".*"}`)
	admin.CommandSays(t, s.b, "topic create own-plain", 0)
	admin.CommandSays(t, s.b, "topic create own-mail capture.exchanges=.* capture.keys=^mail$", 0)
	must(t, s.b.Settle())
	must(t, rightsClient{t, s.b, "app"}.byKafka(func(ctx context.Context, c *kgo.Client) error {
		a, everything := kadm.NewClient(c), new(".*")
		_, created := a.CreateTopic(ctx, 1, -1, map[string]*string{"capture.exchanges": everything}, "own-new")
		set, err := a.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "capture.exchanges", Value: everything}}, "own-plain")
		must(t, err)
		widened, err := a.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Op: kadm.DeleteConfig, Name: "capture.keys"}}, "own-mail")
		must(t, err)
		for i, err := range []error{created, set[0].Err, widened[0].Err} {
			if !errors.Is(err, kerr.TopicAuthorizationFailed) {
				t.Errorf("request %d: got %v", i, err)
			}
		}
		return nil
	}))
	api := newAPIClient(t, s.b.All()).as("app")
	api.says(401, "PUT topics/%2F/own-new?setting=capture.exchanges=.", "only an administrator")
	api.says(401, "GET topics/%2F/all/messages")
}

func TestTraceAndRouteShowCaptures(t *testing.T) {
	s := newCaptureScene(t)
	s.send("amq.direct", "k", "m", amqp.Table{"order": "4711"})
	s.expect("amq.direct/k:m")
	admin.LoginSays(t, s.b, "trace 4711", 0, "all 0:0", "by AMQP, in a capture topic (order)")
	api := newAPIClient(t, s.b.All())
	api.says(200, "GET trace/%2F?id=4711", `"capture":true`)
	api.says(200, "GET exchanges/%2F/amq.direct/route?routing_key=k", `"captures":["all"]`, `"queues":[]`)
}

// A binding change on another node makes the publisher's node route its pending messages again.
func TestCaptureSurvivesRerouting(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	nodes := harness.StartCluster(t, harness.ClusterOptions{Env: []string{admin.SecretEnv}}).Nodes
	s, binder := &captureScene{t: t, b: nodes[0]}, client.OpenChannel(t, client.DialAMQP(t, nodes[1]))
	s.connect()
	s.queue("q", nil, "amq.direct")
	admin.CommandSays(t, nodes[2], "topic create all capture.exchanges=.*", 0)
	const rounds = 40
	returns := s.NotifyReturn(make(chan amqp.Return, 2*rounds))
	var want []string
	for i := range rounds {
		must(t, binder.QueueBind("q", fmt.Sprint(i), "amq.direct", true, nil))
		for _, key := range []string{"returned", "k", "dropped"} {
			must(t, s.Publish("amq.direct", key, key != "dropped", false, amqp.Publishing{Body: fmt.Append(nil, i)}))
			want = append(want, fmt.Sprint("amq.direct/", key, ":", i))
		}
	}
	s.send("", "q", "last", nil)
	s.expect(append(want, "/q:last")...)
	s.Holds("q", rounds+1)
	if len(returns) != rounds {
		t.Errorf("%d messages were returned, want %d", len(returns), rounds)
	}
}

// makeCaptured is a row of featureTable. No operation on the queue changes what was captured.
func (m *meeting) makeCaptured() {
	m.run("topic delete captured") // of the previous cell
	m.mustRun("topic create captured capture.exchanges=.* capture.keys=^Q$")
	m.make(true, false, nil).sendAll("abc")
	m.end = func() {
		want := "abcd"
		if m.operation == "priority" {
			want = "abced"
		}
		must(m.t, m.b.Settle())
		client.ExpectFetched(m.t, m.b, "captured", 0, strings.Split(want, ""))
	}
}
