package imports_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"testing"

	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// These tests fill the real brokers with objects that an import cannot take, or not as they are.
// Their target is a cluster: one node gets the import, and the others are asked for the result.

// get reads from the management API.
func (s rabbitSide) get(path string, answer any) error {
	res, err := http.Get("http://guest:guest@" + s.http + "/api/" + path)
	if err != nil {
		return err
	}
	defer res.Body.Close() // it was only read
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("%s answers %s", path, res.Status)
	}
	return json.NewDecoder(res.Body).Decode(answer)
}

func TestRealRabbitMQMovesIntoAClusterWithOddObjects(t *testing.T) {
	there, peer := startSourceRabbitMQ(t, "max_message_size = 67108864", "# plugin rabbitmq_recent_history_exchange")
	nodes := harness.StartCluster(t, harness.ClusterOptions{}).Nodes
	b, here := nodes[1], rabbitSide{t, nodes[2].AMQP, nodes[2].HTTP}
	ch := there.furnish(map[string]amqp.Table{
		"jobs": nil, "held": nil, "huge": nil, "owned": nil, "log": {"x-queue-type": "stream"}, "session": {"x-expires": int32(600_000)},
		"full": {"x-queue-type": "quorum", "x-max-length": int32(10), "x-overflow": "reject-publish"},
	})
	there.addClosedVhost()
	there.put("queues/%2F/__claims", `{"durable": true}`)
	there.put("vhosts/shop", `{"description": "kept"}`)
	protect, err := http.Post("http://guest:guest@"+there.http+"/api/vhosts/shop/deletion/protection", "application/json", nil)
	must(t, err)
	must(t, protect.Body.Close())
	for name, kind := range map[string]string{"recent": "x-recent-history", "rpc": "x-local-random"} {
		must(t, errors.Join(ch.ExchangeDeclare(name, kind, true, false, false, false, nil), ch.QueueBind("jobs", "", name, false, nil)))
	}
	// A quorum queue of RabbitMQ takes one message more than its limit.
	for queue, n := range map[string]int{"jobs": 3000, "held": 5, "huge": 2, "owned": 3, "log": 30, "session": 5, "full": 11} {
		must(t, publishNumbered(ch, queue, 0, n))
	}
	must(t, errors.Join(ch.Publish("", "huge", false, false, amqp.Publishing{Body: make([]byte, 40<<20)}), publishNumbered(ch, "huge", 2, 3)))
	other := there.channel()
	must(t, other.Qos(1, 0, false))
	_, err = other.Consume("owned", "", false, true, false, false, nil)
	must(t, err)
	if _, got, err := other.Get("held", false); !got {
		t.Fatal("no message to hold:", err)
	}
	await(t, "the source's count of the held message", func() error {
		var q struct {
			Held int `json:"messages_unacknowledged"`
		}
		if err := there.get("queues/shop/held", &q); err != nil || q.Held != 1 {
			return errors.Join(err, fmt.Errorf("it counts %d", q.Held))
		}
		return nil
	})

	line := "rabbitmq http://mover:" + sourcePassword + "@" + there.http
	foreseen := []string{closedVhostIsLeft, "left: queue '__claims' in vhost '/'", "left: exchange 'recent' in vhost 'shop'",
		"'full' in vhost 'shop' has 11 messages at the source", "'session' in vhost 'shop' expires here", "'owned' in vhost 'shop' has consumers"}
	importSays(t, b, line+" -dry-run", 1, append(foreseen, "would leave 3 objects")...)
	importSays(t, b, line+" -finish", 1, append(foreseen, "has left 7 objects", "left: queue 'huge'", "left: queue 'full'", "left: queue 'owned'",
		"left: queue 'held' in vhost 'shop': it has 1 unacknowledged", "30 stream, finished")...)
	for queue, n := range map[string]int{"jobs": 3000, "huge": 2, "session": 5, "full": 10} {
		here.wantNumbered(queue, 0, n, nil)
	}
	here.wantNumbered("held", 1, 5, nil)
	here.wantNumbered("log", 0, 30, amqp.Table{"x-stream-offset": "first"})
	if n := client.Ready(t, ch, "huge"); n != 2 {
		t.Errorf("the source has %d messages of the queue huge, want 2", n)
	}
	startInProcess(t, nodes[0], "vhost delete shop").ends(t, 1, "protected from deletion")

	// The causes are gone, so the same command brings the rest.
	must(t, other.Close())
	importSays(t, b, line+" -finish -definitions=false -queues held|full|owned", 0)
	here.wantNumbered("held", 0, 1, nil)
	here.wantNumbered("full", 10, 11, nil)
	here.wantNumbered("owned", 0, 3, nil)
	importSays(t, b, line+" -finish -definitions=false -queues __claims", 1, "'__claims' is an internal topic of the broker")

	load := exec.CommandContext(t.Context(), "sh", "-c", `rabbitmqctl import_definitions "$0"`, exportOddObjects(t, b))
	load.Env = peer.Environ()
	if out, err := load.CombinedOutput(); err != nil {
		t.Fatalf("RabbitMQ refuses the export: %v\n%s", err, out)
	}
	var bindings []any // RabbitMQ imports them last
	if must(t, there.get("bindings/back/e/rpc/q/nulls", &bindings)); len(bindings) != 1 {
		t.Errorf("RabbitMQ has the bindings %v", bindings)
	}
}

func TestRealKafkaMovesIntoAClusterWithOddObjects(t *testing.T) {
	peer := startPeer(t, harness.LaunchKafka, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS")
	nodes := harness.StartCluster(t, harness.ClusterOptions{Env: harness.AnonymousLocal()}).Nodes // it imports ACLs
	b, there, here := nodes[1], newKafkaBroker(t, peer.Address), newKafkaBroker(t, nodes[2].Kafka)
	for _, name := range []string{"amq.events", "__claims", "orders", "huge"} {
		there.create(name, 1, "max.message.bytes=60000000")
		client.Produce(t, there.client(), importedRecords(name, 0, 100)...)
	}
	client.Produce(t, there.client(kgo.ProducerBatchMaxBytes(50<<20), kgo.ProducerBatchCompression(kgo.NoCompression())),
		&kgo.Record{Topic: "huge", Value: make([]byte, 40<<20)})
	there.commit("billing", "orders", 80)
	there.commit("shipping", "orders", 80)
	there.commit("ahead", "orders", 500)
	there.lockOut()

	line := "kafka " + peer.Address
	foreseen := []string{"left: topic 'amq.events'", "left: topic '__claims'", "left: the ACLs of the cluster", `group "ahead" has offset 500`}
	importSays(t, b, line+" -dry-run", 1, append(foreseen, `denies everybody WRITE on TOPIC "orders"`)...)
	follower := startImport(t, b, line+" -follow")
	must(t, harness.Await(4*patience, "the groups", func() error {
		return follower.says(`group "billing" has no members at the source`, `group "shipping" has no members at the source`)
	}))
	there.commit("shipping", "orders", 10)
	await(t, "the group that was set back", func() error { return follower.says(`group "shipping" are not copied: it is further here`) })
	follower.cancel()
	follower.ends(t, 1, foreseen...)
	importSays(t, b, line+" -finish", 1, append(foreseen, "has left 3 objects", "NOT set back",
		"huge 1 101 101 0 101 finished", "orders 1 100 100 0 100 finished")...)
	there.wantSame(here, "orders", 100)
	here.wantCommitted("shipping", "orders", 80)
	here.wantCommitted("ahead", "orders", 100)
	if r := here.client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"huge": {0: kgo.NewOffset().At(100)}})).PollRecords(t.Context(), 1).Records(); len(r) != 1 || len(r[0].Value) != 40<<20 {
		t.Error("the huge record has not come whole")
	}
}

func TestRealMosquittoMovesIntoAClusterWithOddObjects(t *testing.T) {
	peer := startPeer(t, harness.LaunchMosquitto, "max_queued_messages 0")
	nodes := harness.StartCluster(t, harness.ClusterOptions{}).Nodes
	there := client.DialPaho(t, &harness.Broker{MQTT: peer.Address}, "nothing")
	odd := []string{"/", "/lead", "a//b/", "amq.events/x", "__claims/x", "ü.*/ x", strings.Repeat("l", 300) + "/x"}
	for _, name := range append(odd, "long/"+strings.Repeat("y", 5000)) {
		there.Send(&paho.Publish{Topic: name, Payload: []byte("1"), QoS: 1, Retain: true})
	}
	there.Send(&paho.Publish{Topic: "huge", Payload: make([]byte, 70<<20), QoS: 1, Retain: true})

	acl := fileWith(t, "topic read #\nuser nobody\ntopic read x\n")
	run := startImport(t, nodes[1], fmt.Sprintf("mosquitto %s -passwords %s -acl %s", peer.Address, fileWith(t, client.MosquittoPasswords), acl))
	run.ends(t, 1, `left: the retained message of "long/yyy`, `left: the retained message of "huge"`, "has left 2 objects",
		"retained messages 9 7 rules 2 2 users 2 2", `"nobody" has rules, and is not in the password file`)
	if run.says("do not exist yet") == nil {
		t.Errorf("the command misses users that it then imports:\n%s", &run.out)
	}
	for _, name := range odd {
		if m := client.Arrival(t, client.DialPaho(t, nodes[2], name).Messages); m.Topic != name || !m.Retain {
			t.Errorf("%q has come as %q", name, m.Topic)
		}
	}
}
