package e2e

import (
	"context"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/logstore/seed"
)

const (
	leakRounds  = 200 // between two measurements
	leakWorkers = 8
	// leakObjectsMax is how many objects may stay on a node's heap for each round. One forgotten
	// topic is several, and a round makes six.
	leakObjectsMax = 2
	// profileRate is after how many allocated bytes, on average, the nodes sample an object.
	profileRate = 256
)

// Each round makes things on one node, uses them on the next and removes them on the third.
func TestHeapComesBackAfterEverythingIsRemoved(t *testing.T) {
	seed.Soak(t)
	c := harness.StartCluster(t, harness.ClusterOptions{Args: []string{
		"--set", "http.pprof=true", "--set", "group.initial_delay=0", "--set", "retention.interval=1s",
		// A deleted queue's topic stays this long for Kafka clients that have looked for topics.
		"--set", "group.discovery_time=5s", "--set", "group.replay_window=5s",
	}, Env: []string{fmt.Sprint("GODEBUG=memprofilerate=", profileRate)}})
	must(t, admin.AwaitSettled(c))
	run := func(first, rounds int) {
		var workers sync.WaitGroup
		for w := range leakWorkers {
			workers.Go(func() {
				for round := first + w; round < first+rounds; round += leakWorkers {
					nodes := [3]*harness.Broker{c.Nodes[round%3], c.Nodes[(round+1)%3], c.Nodes[(round+2)%3]}
					t.Run("round", func(t *testing.T) { // so that its clients end with it
						comeAndGoAMQP(t, nodes, fmt.Sprint("a", round))
						comeAndGoMQTT(t, nodes, fmt.Sprint("m", round))
						comeAndGoKafka(t, nodes, fmt.Sprint("k", round))
					})
					if t.Failed() {
						return
					}
				}
			})
		}
		if workers.Wait(); t.Failed() {
			t.FailNow()
		}
	}
	run(0, leakRounds/4) // fills the pools and caches
	before := leastHeaps(t, c, func([3]float64) bool { return false })
	run(leakRounds/4, leakRounds)
	hasComeBack := func(objects [3]float64) bool {
		return max(objects[0]-before[0], objects[1]-before[1], objects[2]-before[2]) <= leakObjectsMax*leakRounds
	}
	after := leastHeaps(t, c, hasComeBack)
	if t.Logf("objects on the heaps: %v, and after %d more rounds %v", before, leakRounds, after); !hasComeBack(after) {
		t.Errorf("more than %d objects stay for each round", leakObjectsMax)
	}
}

// leastHeaps returns the fewest objects that each node has on its heap, once that is enough or the
// caches and sweeps have had their time.
func leastHeaps(t *testing.T, c *harness.Cluster, enough func([3]float64) bool) (least [3]float64) {
	for began, tick := time.Now(), time.Tick(10*time.Second); time.Since(began) < 80*time.Second; <-tick {
		for i, b := range c.Nodes {
			if objects := ownObjects(t, b); least[i] == 0 || objects < least[i] {
				least[i] = objects
			}
		}
		if enough(least) {
			break
		}
	}
	return least
}

// ownObjects estimates from a heap profile how many live objects the broker has allocated. It
// leaves out NATS, whose bounded caches of subjects take many minutes to fill, and the profiler.
func ownObjects(t *testing.T, b *harness.Broker) (objects float64) {
	res, err := http.Get("http://" + b.HTTP + "/debug/pprof/heap?gc=1&debug=1")
	must(t, err)
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	must(t, err)
	_, samples, _ := strings.Cut(string(text), "\n")
	for sample := range strings.SplitSeq(samples, "\n\n") {
		var count, bytes float64
		fmt.Sscanf(sample, "%f: %f", &count, &bytes)
		if count > 0 && !strings.Contains(sample, "nats-io") && !strings.Contains(sample, "runtime/pprof") {
			objects += count / (1 - math.Exp(-bytes/count/profileRate))
		}
	}
	if objects == 0 {
		t.Fatalf("the profile of %s has no samples: %.200s", b.Name, text)
	}
	return objects
}

func comeAndGoAMQP(t *testing.T, nodes [3]*harness.Broker, name string) {
	maker, user, remover := client.OpenChannel(t, client.DialAMQP(t, nodes[0])), client.OpenChannel(t, client.DialAMQP(t, nodes[1])), client.OpenChannel(t, client.DialAMQP(t, nodes[2]))
	dead, stream := name+".dead", name+".stream"
	queues := map[string]amqp.Table{dead: {"x-max-priority": 2}, stream: {"x-queue-type": "stream"}, name: {
		"x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead, "x-max-length": 10, "x-message-ttl": 600_000,
		"x-message-deduplication": true, "x-cache-ttl": 1000,
	}}
	must(t, maker.ExchangeDeclare(name, "x-delayed-message", true, false, false, false, amqp.Table{"x-delayed-type": "topic"}))
	for q, arguments := range queues {
		client.Declare(t, maker, q, arguments)
		must(t, maker.QueueBind(q, name+".#", name, false, nil))
	}
	replies, err := maker.QueueDeclare("", false, true, true, false, nil)
	must(t, err)
	must(t, user.Qos(1, 0, false))
	for _, q := range []string{name, stream, dead} {
		deliveries, err := user.Consume(q, "", false, false, false, false, nil)
		must(t, err)
		must(t, remover.Publish(name, name+".x", false, false, amqp.Publishing{MessageId: name, Priority: 1, Headers: amqp.Table{"x-delay": 1}}))
		if d := client.Next(t, deliveries); q == name {
			must(t, d.Reject(false))
		}
	}
	must(t, user.Publish("", replies.Name, false, false, amqp.Publishing{}))
	must(t, remover.ExchangeDelete(name, false, false))
	for q := range queues {
		_, err := remover.QueueDelete(q, false, false, false)
		must(t, err)
	}
}

func comeAndGoMQTT(t *testing.T, nodes [3]*harness.Broker, name string) {
	connect := func(b *harness.Broker, c *paho.Connect) *paho.Client {
		conn, err := net.Dial("tcp", b.MQTT)
		must(t, err)
		t.Cleanup(func() { conn.Close() })
		client := paho.NewClient(paho.ClientConfig{Conn: packets.NewThreadSafeConn(conn), PacketTimeout: patience})
		_, err = client.Connect(t.Context(), c)
		must(t, err)
		return client
	}
	device := connect(nodes[0], &paho.Connect{
		ClientID: name, Properties: &paho.ConnectProperties{SessionExpiryInterval: new(uint32(3600))},
		WillMessage: &paho.WillMessage{Topic: name + "/will"},
	})
	_, err := device.Subscribe(t.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{
		{Topic: name + "/+/state", QoS: 2}, {Topic: "$share/" + name + "/" + name + "/#", QoS: 1},
	}})
	must(t, err)
	watcher := client.DialPaho(t, nodes[1], name+"/#")
	for _, payload := range []string{"on", ""} {
		watcher.Send(&paho.Publish{Topic: name + "/lamp/state", Payload: []byte(payload), QoS: 2, Retain: true})
		client.Arrival(t, watcher.Messages)
	}
	must(t, connect(nodes[2], &paho.Connect{ClientID: name, CleanStart: true}).Disconnect(&paho.Disconnect{}))
	client.Arrival(t, watcher.Messages) // the will
	_, err = kadm.NewClient(client.Kafka(t, nodes[2])).DeleteTopic(t.Context(), name)
	must(t, err)
}

func comeAndGoKafka(t *testing.T, nodes [3]*harness.Broker, name string) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	client.CreateTopic(t, nodes[0], name, 2)
	anyNode := kgo.Dialer(new(net.Dialer).DialContext) // a group is served by its coordinator only
	// An idempotent producer would leave a key until the next sweep, which comes every ten minutes.
	c := client.Kafka(t, nodes[1], anyNode, kgo.ConsumerGroup(name), kgo.ConsumeTopics(name),
		kgo.FetchMaxWait(50*time.Millisecond), kgo.DisableIdempotentWrite())
	client.Produce(t, c, client.Record(name, 0, "x"))
	must(t, c.PollFetches(ctx).Err())
	must(t, c.CommitUncommittedOffsets(ctx))
	must(t, c.LeaveGroupContext(ctx))
	admin := kadm.NewClient(client.Kafka(t, nodes[2], anyNode))
	_, err := admin.DeleteGroup(ctx, name)
	must(t, err)
	_, err = admin.DeleteTopic(ctx, name)
	must(t, err)
}
