package readers

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// combination is one way in which the clients of several protocols share a name.
type combination struct {
	*history
	prefix, name   string
	creator, event string
	byKafka        bool // the writer is a Kafka producer
	reader         kind
	hasWorker      bool
}

var creators = []string{"topic", "auto-created", "durable", "transient", "auto-delete", "expiring"}

// events may be refused, so they ignore errors.
var events = map[string]func(*combination){
	"nothing": func(*combination) {},
	"queue.delete": func(c *combination) {
		c.onChannel(func(ch *amqp.Channel) { _, _ = ch.QueueDelete(c.name, false, false, false) })
	},
	"redeclaration": func(c *combination) {
		c.onChannel(func(ch *amqp.Channel) {
			_, err := ch.QueueDelete(c.name, false, false, false)
			client.Must(c, err)
			c.declare(ch, c.name)
			client.ExpectEmpty(c, ch, c.name)
		})
	},
	"purge": func(c *combination) { c.onChannel(func(ch *amqp.Channel) { _, _ = ch.QueuePurge(c.name, false) }) },
	"ack":   func(c *combination) { c.work() },
	"cancel": func(c *combination) {
		c.onChannel(func(ch *amqp.Channel) { _, _ = ch.Consume(c.name, "", false, false, false, false, nil) })
	},
	"expiry": func(*combination) { time.Sleep(3 * queueExpiry) },
	"restart": func(c *combination) {
		for _, n := range c.cluster.Nodes {
			client.Must(c, n.Kill())
		}
		c.startNodes()
	},
	"DeleteTopics": func(c *combination) {
		c.asKafka(func(k *kgo.Client) { _, _ = kadm.NewClient(k).DeleteTopic(c.Context(), c.name) })
	},
	"DeleteRecords": func(c *combination) {
		var all kadm.Offsets
		all.AddOffset(c.name, 0, -1, -1)
		c.asKafka(func(k *kgo.Client) { _, _ = kadm.NewClient(k).DeleteRecords(c.Context(), all) })
	},
	"retention": func(c *combination) {
		admin.LoginSays(c.T, c.node(), "topic set "+c.name+" retention.ms=1", 0)
		time.Sleep(5 * time.Second)
	},
}

const queueExpiry = 40 * time.Second

// readerIsExcused reports whether the reader's own broker would have deleted the records too.
func (c *combination) readerIsExcused() bool {
	return c.event == "retention" || c.reader.name != "mqtt" && (c.event == "DeleteTopics" || c.event == "DeleteRecords")
}

// workerIsExcused reports whether RabbitMQ would have removed the messages too.
func (c *combination) workerIsExcused() bool {
	switch c.event {
	case "queue.delete", "redeclaration", "purge", "ack":
		return true
	case "cancel":
		return c.creator == "auto-delete"
	case "expiry":
		return c.creator == "expiring"
	case "restart":
		return c.creator == "auto-delete" || c.creator == "transient" && !c.byKafka
	}
	return false
}

func TestNoEventTakesARecordFromAnotherProtocolsReader(t *testing.T) {
	t.Parallel()
	readers := slices.DeleteFunc(slices.Clone(kinds), func(k kind) bool { return k.name == "pattern" || k.name == "transactional" })
	for nodes, rounds := range map[int]int{1: 4, 3: 1} {
		for _, s := range seed.Draw(rounds) {
			t.Run(fmt.Sprintf("%d/%d", nodes, s), func(t *testing.T) {
				t.Parallel()
				sim.Only(t, s)
				h := &history{T: t, random: rand.New(rand.NewPCG(s, 0))}
				h.cluster = harness.StartCluster(t, harness.ClusterOptions{Nodes: nodes, Idle: true, Env: []string{admin.SecretEnv}, Args: []string{
					"--set", "group.initial_delay=0s", "--set", "retention.interval=1s", "--set", "group.replay_window=" + window.String(),
				}})
				h.cluster.Nodes[0].Single(nodes == 1)
				h.startNodes()
				for i, event := range slices.Sorted(maps.Keys(events)) {
					c := combination{
						history: h, prefix: fmt.Sprint("n", i), event: event, creator: creators[h.random.IntN(len(creators))],
						byKafka: h.random.IntN(2) == 0, reader: readers[h.random.IntN(len(readers))], hasWorker: h.random.IntN(2) == 0,
					}
					c.name = queuesOf(c.prefix)[0]
					c.play()
				}
			})
		}
	}
}

func (c *combination) play() {
	c.Logf("%s: %s, written by Kafka: %t, read by %s, worker: %t, then %s", c.name, c.creator, c.byKafka, c.reader.name, c.hasWorker, c.event)
	for _, name := range queuesOf(c.prefix) {
		c.create(name)
	}
	first := c.reader.connect(c.T, c.node(), c.prefix, "reader"+c.prefix)
	first.poll()
	c.write("first")
	c.expect(c.reader.name, first.poll(), []string{"first"})
	if first.commit != nil {
		client.Must(c, first.commit())
	}
	first.close()
	if c.hasWorker {
		c.expect("the worker", c.work(), []string{"first"})
	}
	owed := client.Numbered("m", 5)
	c.write(owed...)
	events[c.event](c)
	if c.hasWorker && !c.workerIsExcused() {
		c.expect("the worker", c.work(), owed)
	}
	if !c.readerIsExcused() {
		time.Sleep(window * 5 / 4) // only the reader's position keeps the records
		again := c.reader.connect(c.T, c.node(), c.prefix, "reader"+c.prefix)
		c.expect(c.reader.name, again.poll(), owed)
		again.close()
	}
}

func (c *combination) expect(who string, got, want []string) {
	c.Helper()
	if slices.ContainsFunc(want, func(body string) bool { return !slices.Contains(got, body) }) {
		c.Fatalf("%s gets %q from %s, want %q", who, got, c.name, want)
	}
}

func (c *combination) onChannel(use func(*amqp.Channel)) {
	conn := client.DialAMQP(c, c.node())
	use(client.OpenChannel(c, conn))
	client.Must(c, conn.Close())
}

func (c *combination) asKafka(use func(*kgo.Client), opts ...kgo.Opt) {
	k := client.ClusterKafka(c.T, c.node(), opts...)
	defer k.Close()
	use(k)
}

func (c *combination) create(name string) {
	switch c.creator {
	case "topic":
		admin.LoginSays(c.T, c.node(), "topic create "+name, 0)
	case "auto-created":
		c.asKafka(func(k *kgo.Client) { client.Produce(c, k, client.Record(name, 0, "creation")) }, kgo.AllowAutoTopicCreation())
	default:
		c.onChannel(func(ch *amqp.Channel) { c.declare(ch, name) })
	}
	time.Sleep(time.Second) // the other nodes learn of it
}

func (c *combination) declare(ch *amqp.Channel, name string) {
	var arguments amqp.Table
	if c.creator == "expiring" {
		arguments = amqp.Table{"x-expires": queueExpiry.Milliseconds()}
	}
	isTemporary := c.creator == "auto-delete"
	_, err := ch.QueueDeclare(name, c.creator != "transient" && !isTemporary, isTemporary, false, false, arguments)
	client.Must(c, err)
}

func (c *combination) write(bodies ...string) {
	if !c.byKafka {
		conn := client.DialAMQP(c, c.node())
		client.PublishConfirmed(c, conn, c.name, bodies...)
		client.Must(c, conn.Close())
		return
	}
	c.asKafka(func(k *kgo.Client) {
		for _, body := range bodies {
			client.Produce(c, k, client.Record(c.name, 0, body))
		}
	})
}

// work declares the queue, and acknowledges all its messages.
func (c *combination) work() (bodies []string) {
	c.onChannel(func(ch *amqp.Channel) {
		c.declare(ch, c.name)
		for {
			d, ok, err := ch.Get(c.name, false)
			if client.Must(c, err); !ok {
				return
			}
			bodies = append(bodies, string(d.Body))
			client.Must(c, d.Ack(false))
		}
	})
	return bodies
}

func TestADeletedQueueIsGoneForAMQPAndStaysUntilItsGroupHasReadIt(t *testing.T) {
	s := startShop(t, "orders")
	client.Must(t, s.ch.QueueBind("orders", "paid", "amq.direct", false, nil))
	s.commit("audit", "orders", 0)
	client.PublishConfirmed(t, client.DialAMQP(t, s.broker), "orders", "a", "b")
	if waiting, err := s.ch.QueueDelete("orders", false, false, false); waiting != 2 || err != nil {
		t.Fatalf("the deletion gives %d, %v", waiting, err)
	}
	if _, err := s.ch.QueueDeclarePassive("orders", true, false, false, false, nil); err == nil {
		t.Error("the queue still exists")
	}
	s.connect()
	client.NewConfirmer(t, s.ch).Sends("", "orders", amqp.Publishing{}, true)
	client.NewConfirmer(t, s.ch).Sends("amq.direct", "paid", amqp.Publishing{}, true)
	for _, path := range []string{"queues", "bindings", "definitions"} {
		if listed := admin.CallAPI(t, s.broker.HTTP, "GET "+path, ""); strings.Contains(listed, "orders") {
			t.Errorf("%s has the queue: %s", path, listed)
		}
	}
	time.Sleep(markLife)
	s.says("topic show orders", "deleted queue", "audit")
	s.expectRecords("orders", 2)

	s.commit("audit", "orders", 2)
	time.Sleep(markLife)
	admin.LoginSays(t, s.broker, "topic show orders", 1)
}

// A node that hears nothing still has a consumer and claims of the deleted queue.
func TestALaggingNodePutsNothingIntoARedeclaredQueue(t *testing.T) {
	t.Parallel()
	for _, s := range seed.Draw(2) {
		t.Run(fmt.Sprint(s), func(t *testing.T) {
			t.Parallel()
			sim.Only(t, s)
			h := &history{T: t, random: rand.New(rand.NewPCG(s, 0))}
			h.cluster = harness.StartCluster(t, harness.ClusterOptions{Apart: true, Env: []string{admin.SecretEnv}})
			for _, end := range []string{"requeue", "consume", "crash"} {
				h.redeclareBehindItsBack(end)
			}
		})
	}
}

func (h *history) redeclareBehindItsBack(end string) {
	order := h.random.Perm(len(h.cluster.Nodes))
	lagging, conn := h.cluster.Nodes[order[0]], client.DialAMQP(h, h.cluster.Nodes[order[1]])
	ch, old := client.OpenChannel(h, conn), client.OpenChannel(h, client.DialToDrop(h, lagging).Connection)
	client.Declare(h, ch, end, amqp.Table{"x-ack-policy": "until-read"})
	client.PublishConfirmed(h, conn, end, "old")
	deliveries, err := old.Consume(end, "", false, false, false, false, nil)
	client.Must(h, err)
	held := client.Next(h, deliveries)
	time.Sleep(time.Second)

	heal, err := h.cluster.Net.Deafen(order[0])
	client.Must(h, err)
	healed := make(chan error, 1)
	time.AfterFunc(500*time.Millisecond, func() { healed <- heal() })
	if end == "crash" {
		client.Must(h, lagging.Kill())
	}
	_, err = ch.QueueDelete(end, false, false, false)
	client.Must(h, err)
	client.Declare(h, ch, end, nil)
	client.PublishConfirmed(h, conn, end, "new")
	if end == "requeue" {
		client.Must(h, held.Nack(false, true))
	}
	client.Must(h, <-healed)
	if end == "crash" {
		client.Must(h, lagging.Start())
	}
	for d := range deliveries { // it ends when the consumer is cancelled
		h.Errorf("the deleted queue's consumer gets %q", d.Body)
	}
	time.Sleep(window)
	if d := client.Get(h, ch, end); string(d.Body) != "new" {
		h.Errorf("the new queue has %q", d.Body)
	} else {
		client.Must(h, d.Ack(false))
	}
	client.ExpectEmpty(h, ch, end)
	client.AwaitNoClaims(h, lagging)
}

func TestAnUnreadPairedTopicIsNoRoute(t *testing.T) {
	s := startShop(t, "unrouted")
	client.Must(t, s.ch.QueueBind("unrouted", "", "amq.fanout", false, nil))
	for exchange, arguments := range map[string]amqp.Table{"shop": nil, "store": {"alternate-exchange": "amq.fanout"}} {
		client.Must(t, s.ch.ExchangeDeclare(exchange, "topic", true, false, false, false, arguments))
		s.says("exchange pair " + exchange + " -topic-per exchange route.key=key")
	}
	returns := s.ch.NotifyReturn(make(chan amqp.Return, 10))
	publish := func() {
		for _, exchange := range []string{"shop", "store"} {
			confirm, err := s.ch.PublishWithDeferredConfirm(exchange, "typo", true, false, amqp.Publishing{})
			client.Must(t, err)
			confirm.Wait()
		}
	}
	publish()
	s.commit("audit", "shop", 0)
	s.commit("audit", "store", 0)
	publish()
	if returned, rerouted := len(returns), client.Ready(t, s.ch, "unrouted"); returned != 1 || rerouted != 1 {
		t.Errorf("%d messages are returned and %d reach the alternate exchange, want one each", returned, rerouted)
	}
	s.expectRecords("shop", 2)
	s.expectRecords("store", 2)
}

func TestABoundQueueGetsOnlyTheMQTTMessagesThatMatch(t *testing.T) {
	s := startShop(t, "sensors")
	client.Must(t, s.ch.QueueBind("sensors", "sensors.*.alarm", "amq.topic", false, nil))
	device := client.DialPaho(t, s.broker, "sensors/#")
	for _, kind := range []string{"reading", "alarm"} {
		_, err := device.Publish(t.Context(), &paho.Publish{Topic: "sensors/7/" + kind, QoS: 1, Payload: []byte(kind)})
		client.Must(t, err)
		if m := client.Arrival(t, device.Messages); m.Topic != "sensors/7/"+kind {
			t.Errorf("the subscriber gets %s, want the %s", m.Topic, kind)
		}
	}
	client.ExpectConsumed(t, client.DialAMQP(t, s.broker), "sensors", []string{"alarm"})
}

func TestADelayedMessageThatIsTooLargeForAllItsQueuesIsKept(t *testing.T) {
	s := startShop(t)
	client.Must(t, s.ch.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, amqp.Table{"x-delayed-type": "fanout"}))
	confirm, err := s.ch.PublishWithDeferredConfirm("later", "", false, false, amqp.Publishing{
		Headers: amqp.Table{"x-delay": time.Minute.Milliseconds()}, Body: make([]byte, 15<<20),
	})
	if client.Must(t, err); !confirm.Wait() {
		t.Fatal("the message is refused")
	}
	for _, name := range client.Numbered("q", 6) {
		client.Declare(t, s.ch, name, amqp.Table{"x-record-key-from": "header:" + name}) // each needs a copy of its own
		client.Must(t, s.ch.QueueBind(name, "", "later", false, nil))
	}
	time.Sleep(2 * time.Minute)
	s.expectRecords("__undelivered", 1)
}

func TestAKafkaProducersTopicKeepsItsRetentionUnderAQueue(t *testing.T) {
	s := startShopWith(t, []string{"--set", "group.replay_window=0s", "--set", "group.discovery_time=0s"})
	client.Produce(t, client.Kafka(t, s.broker, kgo.AllowAutoTopicCreation()), client.Record("events", 0, "m"))
	for range 2 {
		client.Declare(t, s.ch, "events", nil)
		_, err := s.ch.QueuePurge("events", false)
		client.Must(t, err)
		time.Sleep(time.Minute)
		_, err = s.ch.QueueDelete("events", true, true, false)
		client.Must(t, err)
		time.Sleep(time.Minute)
		s.expectRecords("events", 1)
	}
}

func TestARedeclarationKeepsOnlyTheRetentionThatAnOperatorHasSet(t *testing.T) {
	s := startShop(t)
	client.Declare(t, s.ch, "orders", amqp.Table{"x-retention-bytes": 12345})
	s.says("topic set orders retention.ms=2592000000")
	s.commit("audit", "orders", 0)
	_, err := s.ch.QueueDelete("orders", false, false, false)
	client.Must(t, err)
	for range 2 {
		client.Declare(t, s.ch, "orders", amqp.Table{"x-retention-ms": 54321})
	}
	shown := admin.CallAPI(t, s.broker.HTTP, "GET polylog/topics/%2F/orders", "")
	if !strings.Contains(shown, `"retention.ms":"2592000000"`) || strings.Contains(shown, `"12345"`) {
		t.Errorf("the new queue is %s", shown)
	}
}

func TestADeletedQueueWithoutReadersGivesUpItsName(t *testing.T) {
	s := startShop(t)
	for _, name := range []string{"exclusive", "topic"} {
		client.Declare(t, s.ch, name, amqp.Table{"x-ack-policy": "until-read"})
		s.work(name, 1, 1)
		_, err := s.ch.QueueDelete(name, false, false, false)
		client.Must(t, err)
	}
	_, err := s.ch.QueueDeclare("exclusive", false, false, true, false, nil)
	client.Must(t, err)
	client.CreateTopic(t, s.broker, "topic", 1)
	s.expectRecords("topic", 0)
}

func TestKafkaClientsSpareTheBacklogOfAnOfflineSession(t *testing.T) {
	s := startShop(t)
	topic := queuesOf("devices")[0]
	s.says("topic create " + topic + " mqtt.topic=true cleanup.policy=compact,delete segment.ms=1")
	mqttSession(t, s.broker, "devices", "device").close()
	producer := client.Kafka(t, s.broker)
	for _, value := range []string{"first", "second", "third"} {
		r := client.Record(topic, 0, value)
		r.Key = []byte("key")
		client.Produce(t, producer, r)
	}
	time.Sleep(2 * retentionRuns)
	if ofRecords, ofTopic := s.kafkaDeletes(topic, 3); !errors.Is(ofRecords, kerr.PolicyViolation) || !errors.Is(ofTopic, kerr.PolicyViolation) {
		t.Fatalf("DeleteRecords gives %v, and DeleteTopics %v", ofRecords, ofTopic)
	}
	session := mqttSession(t, s.broker, "devices", "device")
	if got := session.poll(); len(got) != 3 {
		t.Errorf("the session gets %q", got)
	}
	session.close()
	time.Sleep(time.Second)
	client.Must(t, errors.Join(s.kafkaDeletes(topic, 3)))
}
