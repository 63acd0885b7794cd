package readers

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
)

// markLife is more than the time for which a mark outlasts its last reader, with default settings.
const markLife = 14 * time.Minute

// shop is a broker with default settings, and a worker of queues without an ack policy.
type shop struct {
	*testing.T
	broker *harness.Broker
	ch     *amqp.Channel
}

func startShop(t *testing.T, queues ...string) *shop { return startShopWith(t, nil, queues...) }

func startShopWith(t *testing.T, args []string, queues ...string) *shop {
	t.Parallel()
	sim.Only(t, 1)
	s := &shop{T: t, broker: harness.Start(t, harness.Options{Args: args})}
	s.connect()
	for _, queue := range queues {
		client.Declare(t, s.ch, queue, nil)
	}
	return s
}

func (s *shop) connect() {
	s.ch = client.OpenChannel(s, client.DialAMQP(s, s.broker))
	client.Must(s, s.ch.Confirm(false))
}

// work publishes and acknowledges messages.
func (s *shop) work(queue string, n, size int) {
	s.Helper()
	for range n {
		client.NewConfirmer(s.T, s.ch).Sends("", queue, amqp.Publishing{Body: make([]byte, size)}, true)
		client.Must(s, client.Get(s, s.ch, queue).Ack(false))
	}
	client.Must(s, s.ch.Qos(0, 0, false)) // the last ack has taken effect
}

// workFor keeps a queue in use.
func (s *shop) workFor(queue string, d time.Duration, meanwhile func()) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(30 * time.Second) {
		s.work(queue, 1, 1)
		meanwhile()
	}
}

func (s *shop) records(queue string) int {
	var shown struct{ Records int }
	client.Must(s, json.Unmarshal([]byte(admin.CallAPI(s.T, s.broker.HTTP, "GET polylog/topics/%2F/"+queue, "")), &shown))
	return shown.Records
}

func (s *shop) expectRecords(queue string, want int) {
	s.Helper()
	if got := s.records(queue); got != want {
		s.Fatalf("%s has %d records, want %d", queue, got, want)
	}
}

func (s *shop) commit(group, queue string, offset int64) {
	c := client.Kafka(s, s.broker)
	defer c.Close()
	var offsets kadm.Offsets
	offsets.AddOffset(queue, 0, offset, -1)
	client.Must(s, kadm.NewClient(c).CommitAllOffsets(s.Context(), group, offsets))
}

func (s *shop) says(command string, words ...string) {
	s.Helper()
	admin.LoginSays(s.T, s.broker, command, 0, words...)
}

func TestAStoppedGroupKeepsRecordsUntilItIsDeleted(t *testing.T) {
	s := startShop(t, "orders", "unread")
	s.says("topic show orders", "ack.policy=delete", "policy automatic")
	s.says("group reset audit orders -to earliest")
	s.work("orders", 3, 1)
	s.work("unread", 3, 1)
	s.expectRecords("unread", 0)
	time.Sleep(markLife)
	s.says("topic show orders", "ack.policy=until-read", "policy automatic", "3 acknowledged records for the slowest reader, group audit")

	s.says("group delete audit")
	s.workFor("orders", markLife, func() {})
	s.work("orders", 1, 1)
	s.expectRecords("orders", 0)
}

func TestAMQPClientsDoNotNoticeKeptRecords(t *testing.T) {
	s := startShop(t, "orders")
	client.Declare(t, s.ch, "limited", amqp.Table{"x-max-length": 2, "x-overflow": "reject-publish"})
	client.Declare(t, s.ch, "expiring", amqp.Table{"x-expires": 60_000})
	for _, queue := range []string{"orders", "limited", "expiring"} {
		s.commit("audit", queue, 0)
		s.work(queue, 5, 1)
		s.expectRecords(queue, 5)
		client.NewConfirmer(t, s.ch).Holds(queue, 0)
	}
	admin.AwaitAPI(t, s.broker, "queues/%2F/orders", `"message_bytes":0,`)
	client.NewConfirmer(t, s.ch).Sends("", "orders", amqp.Publishing{}, true)
	if n, err := s.ch.QueuePurge("orders", false); n != 1 || err != nil {
		t.Errorf("a purge of one message gives %d, %v", n, err)
	}
	_, err := s.ch.QueueDelete("orders", true, true, false)
	client.Must(t, err)
	time.Sleep(2 * time.Minute)
	if _, err := s.ch.QueueDeclarePassive("expiring", true, false, false, false, nil); err == nil {
		t.Error("x-expires has not deleted the queue")
	}
}

func TestAMonitoringToolKeepsRecordsOnlyForAWhile(t *testing.T) {
	s := startShop(t, "orders")
	tool := kadm.NewClient(client.Kafka(t, s.broker, kgo.ConnIdleTimeout(10*time.Minute)))
	look := func() {
		offsets, err := tool.ListEndOffsets(t.Context())
		client.Must(t, err)
		client.Must(t, offsets.Error())
	}
	look()
	s.work("orders", 1, 1)
	s.expectRecords("orders", 1)
	s.workFor("orders", markLife, look)
	s.work("orders", 1, 1)
	s.expectRecords("orders", 0)
}

func TestAConsumerWithoutAGroupKeepsItsMarkFresh(t *testing.T) {
	s := startShop(t, "orders")
	c := client.Kafka(t, s.broker, kgo.ConsumeTopics("orders"), kgo.FetchMaxWait(10*time.Second))
	time.Sleep(time.Second)
	s.workFor("orders", 2*markLife, func() {
		client.Must(t, c.PollFetches(t.Context()).Err())
		s.says("topic show orders", "ack.policy=until-read")
	})
}

func TestAUserWhoMayNotReadCannotMakeAQueueKeepRecords(t *testing.T) {
	s := startShop(t, "orders")
	admin.LoginSays(t, s.broker, "user add writer", 0)
	admin.LoginSays(t, s.broker, "permission allow-write writer orders", 0)
	c := client.Kafka(t, s.broker, kgo.SASL(plain.Auth{User: "writer", Pass: "sesame"}.AsMechanism()))
	offsets, err := kadm.NewClient(c).ListEndOffsets(t.Context(), "orders")
	client.Must(t, err)
	client.Must(t, offsets.Error())
	admin.LoginSays(t, s.broker, `permission set writer ^mqtt-subscription-.* ^amq\.topic$ ^amq\.topic$`, 0)
	client.ConnectDevice(t, s.broker, "writer", "device", "#")
	client.Declare(t, s.ch, "later", nil)
	time.Sleep(markLife) // the sweep looks for readers too
	for _, queue := range []string{"orders", "later"} {
		s.work(queue, 1, 1)
		s.expectRecords(queue, 0)
	}

	admin.LoginSays(t, s.broker, `permission set writer ^mqtt-subscription-.* ^amq\.topic$ ^(amq\.topic|orders)$`, 0)
	time.Sleep(time.Second)
	for queue, want := range map[string]int{"orders": 1, "later": 0} {
		s.work(queue, 1, 1)
		s.expectRecords(queue, want)
	}
}

func TestAnAutoDeleteQueueWaitsOnlyForAClientThatHasAskedByName(t *testing.T) {
	s := startShop(t)
	tool := kadm.NewClient(client.Kafka(t, s.broker))
	expect := func(name string, want int) {
		t.Helper()
		q, err := s.ch.QueueDeclare(name, false, true, false, false, nil)
		client.Must(t, err)
		s.work(q.Name, 1, 1)
		s.expectRecords(q.Name, want)
	}
	_, err := tool.ListTopics(t.Context())
	client.Must(t, err)
	expect("unlisted", 0)
	_, err = tool.ListTopics(t.Context(), "jobs")
	client.Must(t, err)
	expect("jobs", 1)
	expect("", 0)
}

func TestANewQueueWaitsForAClientThatHasLookedForTopics(t *testing.T) {
	s := startShop(t)
	_, err := kadm.NewClient(client.Kafka(t, s.broker)).ListTopics(t.Context())
	client.Must(t, err)
	for _, want := range []int{1, 0} {
		queue := fmt.Sprint("keeps-", want)
		_, err := s.ch.QueueDeclare(queue, false, false, false, false, nil)
		client.Must(t, err)
		s.work(queue, 1, 1)
		s.expectRecords(queue, want)
		time.Sleep(markLife)
	}
}

func TestTheGroupThatARollbackRetiresKeepsNothing(t *testing.T) {
	s := startShop(t, "orders")
	s.commit("audit", "orders", 0)
	s.says("move orders -to-group billing")
	s.says("move orders -from-group billing")
	s.work("orders", 2, 1)
	s.says("topic show orders", "2 acknowledged records for the slowest reader, group audit")

	s.says("group delete audit")
	s.workFor("orders", markLife, func() {})
	s.work("orders", 1, 1)
	s.expectRecords("orders", 0)

	s.commit("billing", "orders", 0) // its consumers have started again
	s.work("orders", 1, 1)
	time.Sleep(markLife)
	s.expectRecords("orders", 1)
}

const (
	quota       = "limit set max-storage-bytes 8MiB"
	largeRecord = 128 << 10
	quotaHolds  = 64 // large records
)

func (s *shop) workSlowly(queue string, n int) {
	for range n {
		s.work(queue, 1, largeRecord)
		time.Sleep(2 * time.Second)
	}
}

func TestReadersWithoutAPositionGiveWayToPublishers(t *testing.T) {
	s := startShop(t, queuesOf(automatic)...)
	queue := queuesOf(automatic)[0]
	for _, connect := range []func(*testing.T, *harness.Broker, string, string) connection{member(), mqttSession} {
		c := connect(t, s.broker, automatic, "stopped")
		c.poll()
		c.close()
	}
	stalled, err := client.DialMQTT(nil, s.broker.MQTT, "stalled", wire.V311)
	client.Must(t, err)
	client.Must(t, stalled.Subscribe(queue+"/#", 0))
	s.says(quota)
	s.workSlowly(queue, quotaHolds*5/8)
	s.expectRecords(queue, quotaHolds*5/8)
	s.workSlowly(queue, 2*quotaHolds)
	if overview := admin.CallAPI(t, s.broker.HTTP, "GET overview", ""); strings.Contains(overview, "holds-space") {
		t.Errorf("a reader that gives way is reported: %s", overview)
	}
}

func TestAQueueThatIsTooSmallToFreeSpaceKeepsItsRecords(t *testing.T) {
	s := startShop(t, append(queuesOf(automatic), "large")...)
	small, offline := queuesOf(automatic)[0], mqttSession(t, s.broker, automatic, "offline")
	offline.poll()
	offline.close()
	s.work(small, 3, 1)
	s.commit("audit", "large", 0)
	s.says(quota)
	s.workSlowly("large", quotaHolds*7/8)
	s.expectRecords(small, 3)
}

func TestAFastWorkerDoesNotTakeAnOldBacklogFromAReader(t *testing.T) {
	s := startShopWith(t, []string{"--set", "retention.interval=10s"}, "orders")
	s.says("topic set orders retention.ms=300000 ack.policy=retain")
	s.commit("audit", "orders", 0)
	client.NewConfirmer(t, s.ch).Sends("", "orders", amqp.Publishing{}, true)
	time.Sleep(6 * time.Minute)
	s.says("topic set orders ack.policy=until-read")
	client.Must(t, client.Get(t, s.ch, "orders").Ack(false))
	time.Sleep(4 * time.Minute)
	s.expectRecords("orders", 1)
	s.says("topic set orders ack.policy=retain -dry-run", "1 of 1", "effect:")
	time.Sleep(2 * time.Minute)
	s.expectRecords("orders", 0)
}

func TestALoweredRetentionAppliesToRecordsThatWereDeliveredBefore(t *testing.T) {
	s := startShopWith(t, []string{"--set", "retention.interval=10s"}, "week", "forever")
	s.says("topic set forever retention.ms=-1")
	for _, queue := range []string{"week", "forever"} {
		s.commit("audit", queue, 0)
		s.work(queue, 1, 1)
		time.Sleep(time.Minute)
		s.work(queue, 2, 1)
		time.Sleep(3 * time.Minute)
		s.work(queue, 1, 1)
		s.says("topic set "+queue+" retention.ms=120000 -dry-run", "3 of 4", "effect:")
		s.says("topic set " + queue + " retention.ms=120000")
		time.Sleep(30 * time.Second)
		s.expectRecords(queue, 1)
	}
}

func TestAnAdoptedTopicsRetentionCountsFromTheDelivery(t *testing.T) {
	s := startShopWith(t, []string{"--set", "retention.interval=10s", "--set", "retention.time=5m"})
	producer := client.Kafka(s, s.broker, kgo.AllowAutoTopicCreation())
	defer producer.Close()
	for _, queue := range []string{"CreateTime", "LogAppendTime"} {
		client.Must(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: queue}).FirstErr())
		s.says("topic set " + queue + " message.timestamp.type=" + queue)
		s.commit("audit", queue, 0)
		time.Sleep(4 * time.Minute)
		client.Declare(t, s.ch, queue, amqp.Table{"x-ack-policy": "until-read"})
		client.Must(t, client.Get(t, s.ch, queue).Ack(false))
		time.Sleep(4 * time.Minute)
		s.expectRecords(queue, 1)
		time.Sleep(2 * time.Minute)
		s.expectRecords(queue, 0)
	}
}

func TestDeletingAQueueNeitherShortensNorRestartsItsRetention(t *testing.T) {
	s := startShopWith(t, []string{"--set", "retention.interval=10s", "--set", "retention.time=5m"}, "orders")
	s.commit("audit", "orders", 0)
	client.NewConfirmer(t, s.ch).Sends("", "orders", amqp.Publishing{}, true)
	time.Sleep(6 * time.Minute)
	client.Must(t, client.Get(t, s.ch, "orders").Ack(false))
	for range 4 {
		_, err := s.ch.QueueDelete("orders", false, false, false)
		client.Must(t, err)
		time.Sleep(time.Minute)
		s.expectRecords("orders", 1)
		s.says("topic set orders ack.policy=retain -dry-run", "1 of 1", "effect:")
		client.Declare(t, s.ch, "orders", nil)
	}
	time.Sleep(2 * time.Minute)
	s.expectRecords("orders", 0)
}

func TestACommittedGroupBlocksPublishersAndLosesNothing(t *testing.T) {
	s := startShop(t, "orders")
	s.commit("audit", "orders", 0)
	s.says(quota)
	s.workSlowly("orders", quotaHolds/2)
	admin.AwaitAPI(t, s.broker, "overview", `"kind":"group-holds-space"`, `the group \"audit\"`, "polylog group delete")

	publisher := client.DialAMQP(t, s.broker)
	blocked, ch := publisher.NotifyBlocked(make(chan amqp.Blocking, 10)), client.OpenChannel(t, publisher)
	worked := quotaHolds / 2
	for len(blocked) == 0 && worked < 2*quotaHolds {
		client.Must(t, ch.Publish("", "orders", false, false, amqp.Publishing{Body: make([]byte, largeRecord)}))
		time.Sleep(2 * time.Second)
		if _, ok, err := s.ch.Get("orders", true); ok && err == nil {
			worked++
		}
	}
	if len(blocked) == 0 || !(<-blocked).Active {
		t.Fatal("the publisher is not blocked")
	}
	time.Sleep(markLife)
	s.expectRecords("orders", worked)

	s.says("group delete audit")
	if client.Arrival(t, blocked).Active {
		t.Error("the publisher stays blocked")
	}
}

func TestAMoveToAGroupDoesNotShortenTheRetention(t *testing.T) {
	s := startShopWith(t, []string{"--set", "retention.interval=10s", "--set", "retention.time=5m"}, "orders")
	s.commit("audit", "orders", 0)
	client.NewConfirmer(t, s.ch).Sends("", "orders", amqp.Publishing{}, true)
	time.Sleep(6 * time.Minute)
	client.Must(t, client.Get(t, s.ch, "orders").Ack(false))
	time.Sleep(time.Minute)
	s.says("move orders -to-group billing")
	time.Sleep(3 * time.Minute)
	s.expectRecords("orders", 1)
	time.Sleep(2 * time.Minute)
	s.expectRecords("orders", 0)
}
