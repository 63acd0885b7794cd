package e2e

import (
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"testing"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// closeByAPI closes the first connection that matches a text.
func closeByAPI(t *testing.T, b *harness.Broker, text string) (name string) {
	t.Helper()
	var page struct{ Items []struct{ Name string } }
	must(t, json.Unmarshal([]byte(admin.CallAPI(t, b.HTTP, "GET connections?page=1&name="+text, ``)), &page))
	if len(page.Items) == 0 {
		t.Fatalf("no connection matches %q", text)
	}
	name = url.PathEscape(page.Items[0].Name)
	req, err := http.NewRequest(http.MethodDelete, "http://guest:guest@"+b.HTTP+"/api/connections/"+name, nil)
	must(t, err)
	req.Header.Set("X-Reason", "moving house")
	res, err := http.DefaultClient.Do(req)
	must(t, err)
	if res.Body.Close(); res.StatusCode != http.StatusNoContent {
		t.Fatalf("closing %s: %s", name, res.Status)
	}
	return name
}

func TestAnyNodeListsAndClosesTheClientsOfAllProtocols(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	n := harness.StartCluster(t, harness.ClusterOptions{}).Nodes
	conn, err := amqp.DialConfig("amqp://guest:guest@"+n[0].AMQP, amqp.Config{Properties: amqp.Table{"connection_name": "billing"}})
	must(t, err)
	closed := conn.NotifyClose(make(chan *amqp.Error, 1))
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, "jobs", amqp.Table{"x-single-active-consumer": true})
	client.PublishConfirmed(t, client.DialAMQP(t, n[2]), "jobs", "a", "b", "c")
	must(t, ch.Qos(2, 0, false))
	for _, tag := range []string{"first", "second"} {
		_, err = ch.Consume("jobs", tag, false, false, false, false, nil)
		must(t, err)
	}

	socket, err := net.Dial("tcp", n[1].MQTT)
	must(t, err)
	defer socket.Close()
	told := make(chan *paho.Disconnect, 1)
	device := paho.NewClient(paho.ClientConfig{Conn: packets.NewThreadSafeConn(socket), PacketTimeout: patience, OnServerDisconnect: func(d *paho.Disconnect) { told <- d }})
	_, err = device.Connect(t.Context(), &paho.Connect{ClientID: "sensor-7", CleanStart: true, KeepAlive: 600})
	must(t, err)
	client.Produce(t, client.Kafka(t, n[1], kgo.ClientID("ledger")), &kgo.Record{Topic: "jobs"})

	admin.AwaitAPI(t, n[2], "connections?page=1&name=billing", `"connection_name":"billing"`, `"node":"n1"`, `"channels":1`, `"user":"guest"`)
	admin.AwaitAPI(t, n[2], "connections?page=1&name=sensor", `"protocol":"MQTT 5-0"`, `"client_id":"sensor-7"`, `"timeout":600`)
	admin.AwaitAPI(t, n[0], "connections?page=1&name=ledger", `"protocol":"Kafka"`, `"product":"kgo"`, `"user":"anonymous"`)
	admin.AwaitAPI(t, n[1], "channels?page=1&name=on+n1", `"consumer_count":2`, `"messages_unacknowledged":2`, `"prefetch_count":2`)
	admin.AwaitAPI(t, n[1], "consumers?page=1&columns=consumer_tag,activity_status",
		`{"activity_status":"single_active","consumer_tag":"first"},{"activity_status":"waiting","consumer_tag":"second"}`)

	closeByAPI(t, n[2], "billing")
	if e := client.Arrival(t, closed); e == nil || e.Code != amqp.ConnectionForced || e.Reason != "CONNECTION_FORCED - moving house" {
		t.Errorf("the AMQP client was told %v", e)
	}
	admin.AwaitAPI(t, n[1], "queues/%2F/jobs", `"messages_ready":4`, `"consumers":0`)
	closeByAPI(t, n[2], "sensor")
	if d := client.Arrival(t, told); d.ReasonCode != 0x98 || d.Properties.ReasonString != "moving house" {
		t.Errorf("the MQTT client was told %#x, %q", d.ReasonCode, d.Properties.ReasonString)
	}
	admin.AwaitAPI(t, n[0], "connections/"+closeByAPI(t, n[0], "ledger"), "Object Not Found")
}

func TestAnyNodeCountsTheTrafficOfAllAndTellsOfALostMajority(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	n := harness.StartCluster(t, harness.ClusterOptions{}).Nodes
	ch := client.OpenChannel(t, client.DialAMQP(t, n[0]))
	client.Declare(t, ch, "jobs", nil)
	must(t, ch.QueueBind("jobs", "devices.*", "amq.topic", false, nil))
	client.PublishConfirmed(t, client.DialAMQP(t, n[1]), "jobs", "a", "b")
	client.DialPaho(t, n[1], "none").Send(&paho.Publish{Topic: "devices/1", QoS: 1})
	client.Produce(t, client.Kafka(t, n[2]), &kgo.Record{Topic: "jobs"})
	client.FetchAll(t, n[2], "jobs")
	must(t, client.Get(t, client.OpenChannel(t, client.DialAMQP(t, n[1])), "jobs").Ack(false))
	deliveries, err := ch.Consume("jobs", "worker", false, false, false, false, nil)
	must(t, err)
	must(t, client.Next(t, deliveries).Ack(false))

	admin.AwaitAPI(t, n[2], "queues/%2F/jobs", `"publish":4,`, `"deliver":3,`, `"get":1,`, `"deliver_get":4,`, `"ack":2,`,
		`"messages_unacknowledged":2,`, `"consumer_tag":"worker"`)
	admin.AwaitAPI(t, n[2], "exchanges/%2F/amq.default", `"publish_in":2,`, `"publish_out":2,`)
	admin.AwaitAPI(t, n[2], "exchanges?page=1&name=amq.topic", `"publish_in":1,`, `"publish_out":1,`)
	admin.AwaitAPI(t, n[0], "overview?columns=polylog.protocols.amqp.out,polylog.protocols.kafka.in,polylog.protocols.mqtt.in,churn_rates.queue_declared",
		`"amqp":{"out":4},"kafka":{"in":1},"mqtt":{"in":1}`, `"queue_declared":1`)
	await(t, "a count of fetched records", func() error {
		if text := admin.CallAPI(t, n[0].HTTP, "GET queues/%2F/jobs?columns=message_stats.fetch", ``); client.ExpectText(text, `"fetch":0`) == nil {
			return errors.New(text)
		}
		return nil
	})

	await(t, "a past with the deliveries of other nodes", func() error {
		var past struct {
			Out []float64 `json:"out_rate"`
		}
		text := admin.CallAPI(t, n[2].HTTP, "GET polylog/topics/%2F/jobs/history", ``)
		if json.Unmarshal([]byte(text), &past) == nil && len(past.Out) > 0 && slices.Max(past.Out) > 0 {
			return nil
		}
		// What came before the first sample has no rate, so the deliveries go on.
		must(t, ch.Publish("", "jobs", false, false, amqp.Publishing{}))
		return errors.New(text)
	})

	stuck := client.OpenChannel(t, client.DialAMQP(t, n[0]))
	client.Declare(t, stuck, "stuck", nil)
	client.PublishConfirmed(t, client.DialAMQP(t, n[0]), "stuck", "a")
	must(t, errors.Join(n[1].Kill(), n[2].Kill()))
	// The transaction of this get holds the queue, and its connection, until the node is gone.
	go stuck.Get("stuck", false)
	defer n[0].Kill()
	admin.AwaitAPI(t, n[0], "overview", `"kind":"majority"`, "Node n2 is not running", `"failures":0`, `"queues":3`)
	admin.AwaitAPI(t, n[0], "queues", "service_unavailable")
	for path, want := range map[string]string{
		"queues": `"messages_ready":1`, "polylog/topics": `"ready":1`, "polylog/topics/%2F/stuck": `"ready":1`,
		"polylog/topics/%2F/stuck/messages": `"body":"a"`, "exchanges": "amq.topic", "schemas/subjects": "[]",
	} {
		must(t, client.ExpectText(staleAnswer(t, n[0], path), want))
	}
	admin.LoginSays(t, n[0], "disk", 0, "n1 n2 n3", "ok no answer no answer", "/ stuck queue")
}

// staleAnswer returns the answer to a GET that allows a stale one. The node must call it stale.
func staleAnswer(t *testing.T, b *harness.Broker, path string) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://guest:guest@"+b.HTTP+"/api/"+path, nil)
	must(t, err)
	req.Header.Set("Polylog-Stale", "allow")
	res, err := http.DefaultClient.Do(req)
	must(t, err)
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode != http.StatusOK || res.Header.Get("Polylog-Stale") == "" {
		t.Fatalf("%s: %d %v %s (%v)", path, res.StatusCode, res.Header, text, err)
	}
	return string(text)
}
