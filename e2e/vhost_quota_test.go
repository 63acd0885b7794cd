package e2e

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/record"
)

// tenant is the clients of one vhost on one node.
type tenant struct {
	t     *testing.T
	b     *harness.Broker
	vhost string
}

func (v tenant) login() kgo.Opt {
	return kgo.SASL(plain.Auth{User: v.vhost + ":guest", Pass: "guest"}.AsMechanism())
}

func (v tenant) kafka(opts ...kgo.Opt) *kgo.Client {
	return client.ClusterKafka(v.t, v.b, append(opts, v.login())...)
}

func (v tenant) createTopic(name string, partitions int32) error {
	_, err := kadm.NewClient(client.Kafka(v.t, v.b, v.login())).CreateTopic(v.t.Context(), partitions, -1, nil, name)
	return err
}

func (v tenant) commit(group string) error {
	var offsets kadm.Offsets
	offsets.AddOffset("events", 0, 0, -1)
	return kadm.NewClient(v.kafka()).CommitAllOffsets(v.t.Context(), group, offsets)
}

func (v tenant) produce(c *kgo.Client) error {
	return c.ProduceSync(v.t.Context(), client.Record("events", 0, "event")).FirstErr()
}

func (v tenant) openSession(id string, expiry uint32) error {
	conn, err := net.Dial("tcp", v.b.MQTT)
	must(v.t, err)
	defer conn.Close()
	_, err = paho.NewClient(paho.ClientConfig{Conn: conn}).Connect(v.t.Context(), &paho.Connect{
		ClientID: id, Properties: &paho.ConnectProperties{SessionExpiryInterval: &expiry, RequestProblemInfo: true},
		UsernameFlag: true, Username: v.vhost + ":guest", PasswordFlag: true, Password: []byte("guest"),
	})
	return err
}

// usesEverything adds one of each resource that has a quota.
func (v tenant) usesEverything(name string) {
	must(v.t, errors.Join(v.createTopic(name, 2), v.commit(name), v.produce(v.kafka()), v.openSession(name, 3600)))
	conn, err := amqp.Dial("amqp://guest:guest@" + v.b.AMQP + "/" + v.vhost)
	must(v.t, err)
	defer conn.Close()
	client.Declare(v.t, client.OpenChannel(v.t, conn), "jobs", nil)
	client.PublishConfirmed(v.t, conn, "jobs", strings.Repeat("x", 20_000))
}

func expectPolicyViolations(t *testing.T, errs ...error) {
	t.Helper()
	for i, err := range errs {
		if !errors.Is(err, kerr.PolicyViolation) {
			t.Errorf("request %d: got %v, want POLICY_VIOLATION", i, err)
		}
	}
}

func TestOneVhostExhaustsEachQuotaWhileAnotherWorks(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	n := harness.StartCluster(t, harness.ClusterOptions{STOMP: true, Args: []string{"--set", "vhosts=[/, shop]"}}).Nodes
	ctx, full := t.Context(), []tenant{{t, n[0], "/"}, {t, n[1], "/"}, {t, n[2], "/"}}
	must(t, errors.Join(full[0].createTopic("events", 1), tenant{t, n[0], "shop"}.createTopic("events", 1)))
	device := client.DialPaho(t, n[2], "other")
	device.Send(&paho.Publish{Topic: "sensors", QoS: 1})
	for _, limit := range []string{"topics 5", "partitions 6", "groups 1", "producers 1", "mqtt-sessions 1", "storage-bytes 100kB"} {
		admin.LoginSays(t, n[0], "limit set max-"+limit, 0)
	}
	isReached := func(limit, usage string) {
		t.Helper()
		await(t, limit+" to be reported", func() error {
			return admin.CheckLogin(t, n[1], "status", 0, usage+" reached", `"/" has reached its limit `+limit)
		})
		for i, b := range n {
			tenant{t, b, "shop"}.usesEverything(fmt.Sprint(limit, i))
		}
	}

	expectPolicyViolations(t, full[0].createTopic("wide", 5))
	var creations sync.WaitGroup
	var created atomic.Int32
	for i := range 12 {
		creations.Go(func() {
			if err := full[i%3].createTopic(fmt.Sprint("t", i), 1); err == nil {
				created.Add(1)
			} else {
				expectPolicyViolations(t, err)
			}
		})
	}
	creations.Wait()
	if err := full[2].createTopic("events", 1); created.Load() != 3 || !errors.Is(err, kerr.TopicAlreadyExists) {
		t.Errorf("%d topics were created in 3 places, and an existing one gets %v", created.Load(), err)
	}
	isReached("max-topics", "max-topics 5 5")

	admin.LoginSays(t, n[2], "status", 0, "max-partitions 5 6 warning", "80% of its limit max-partitions")
	grow := func(v tenant) error {
		grown, err := kadm.NewClient(v.kafka()).CreatePartitions(ctx, 1, "events")
		return cmp.Or(err, grown.Error())
	}
	must(t, grow(full[0]))
	isReached("max-partitions", "max-partitions 6 6")
	expectPolicyViolations(t, grow(full[1]))

	must(t, full[0].commit("first"))
	isReached("max-groups", "max-groups 1 1")
	joined, err := (&kmsg.JoinGroupRequest{
		Group: "joined", SessionTimeoutMillis: 10_000, ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}},
	}).RequestWith(ctx, full[1].kafka())
	must(t, errors.Join(err, full[1].commit("first")))
	expectPolicyViolations(t, full[2].commit("second"), kerr.ErrorForCode(joined.ErrorCode))

	producer := full[0].kafka()
	must(t, full[0].produce(producer))
	isReached("max-producers", "max-producers 1 1")
	_, _, err = full[1].kafka(kgo.TransactionalID("new")).ProducerID(ctx)
	expectPolicyViolations(t, err, full[2].produce(full[2].kafka()))

	must(t, full[0].openSession("first", 3600))
	isReached("max-mqtt-sessions", "max-mqtt-sessions 1 1")
	must(t, client.ExpectText(fmt.Sprint(full[1].openSession("second", 3600)), "max-mqtt-sessions"))
	must(t, errors.Join(full[2].openSession("first", 3600), full[2].openSession("clean", 0)))

	conn := client.DialAMQP(t, n[0])
	ch, large := client.OpenChannel(t, conn), strings.Repeat("x", 100_000)
	client.Declare(t, ch, "dead", nil)
	client.Declare(t, ch, "jobs", amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	client.PublishConfirmed(t, conn, "jobs", large)
	isReached("max-storage-bytes", "97.7 KiB")
	var metrics string
	for _, b := range n {
		_, text := admin.Get(&harness.Broker{HTTP: "guest:guest@" + b.HTTP}, "/metrics/per-object")
		metrics += text
	}
	must(t, client.ExpectText(metrics, `rabbitmq_queue_messages_bytes{vhost="/",queue="jobs"} 100`, `polylog_vhost_storage_bytes{vhost="/"} 100`,
		`polylog_vhost_empty_groups{vhost="shop"} 18`, `polylog_vhost_quota_used{vhost="/",quota="max-topics"} 5`))
	_, err = device.PublishWithOptions(ctx, &paho.Publish{Topic: "sensors", QoS: 1}, paho.PublishOptions{Method: paho.PublishMethod_AsyncSend})
	if end := client.Arrival(t, device.Ended); err != nil || end.ReasonCode != 0x97 {
		t.Errorf("MQTT got %v and %v", end, err)
	}

	defer admin.LoginSays(t, n[0], "limit clear max-storage-bytes", 0) // a blocked connection cannot close
	blocked := conn.NotifyBlocked(make(chan amqp.Blocking, 2))
	stomp, tx := client.DialSTOMP(t, n[1].STOMP), client.OpenChannel(t, client.DialAMQP(t, n[1]))
	_, session, err := client.DialAMQP10(t, "amqp://"+n[2].AMQP, &amqp10.ConnOptions{SASLType: amqp10.SASLTypePlain("guest", "guest")})
	must(t, errors.Join(err, ch.Publish("", "jobs", false, false, amqp.Publishing{})))
	must(t, client.ExpectText(client.Arrival(t, blocked).Reason, "max-storage-bytes"))
	published := make(chan error, 4)
	go func() { published <- full[0].produce(producer) }()
	go func() { published <- stomp.Send("/amq/queue/jobs", "stomp") }()
	go func() { published <- client.SendAMQP10(ctx, session, "/queues/jobs", []byte("amqp10")) }()
	go func() {
		published <- errors.Join(tx.Tx(), tx.Publish("", "jobs", false, false, amqp.Publishing{}), tx.TxCommit())
	}()
	select {
	case err := <-published:
		t.Fatalf("a publisher did not wait: %v", err)
	case <-time.After(2 * time.Second):
	}
	tenant{t, n[0], "shop"}.usesEverything("beside-blocked-publishers")
	worker := client.OpenChannel(t, client.DialAMQP(t, n[2]))
	must(t, client.Get(t, worker, "jobs").Reject(false))
	client.AwaitReady(t, worker, "dead", 1)
	must(t, client.Get(t, worker, "dead").Ack(false))
	for range cap(published) {
		must(t, client.Arrival(t, published))
	}
	client.AwaitReady(t, worker, "jobs", 4)
	client.AwaitAppended(t, n[0], "events", 2)
	client.DialPaho(t, n[2], "other").Send(&paho.Publish{Topic: "sensors", QoS: 1})
}

func TestQuotasDoNotCountTheBrokersOwnTopics(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := harness.Start(t, harness.Options{Alone: true, Args: []string{"--set", "mqtt.partitions=2"}})
	admin.LoginSays(t, b, "limit set max-topics 1", 0)
	admin.LoginSays(t, b, "limit set max-partitions 1", 0)
	client.CreateTopic(t, b, "events", 1)
	dashboard, ch := client.DialPaho(t, b, "#"), client.OpenChannel(t, client.DialAMQP(t, b))
	must(t, ch.Confirm(false))
	client.NewConfirmer(t, ch).Sends("amq.topic", "order.paid", amqp.Publishing{}, true)
	dashboard.ExpectTopic("order/paid")
	dashboard.Send(&paho.Publish{Topic: "/empty/first/level", QoS: 1})
	admin.LoginSays(t, b, "status", 0, "max-topics 1 1", "max-partitions 1 1")
	grown, err := kadm.NewClient(client.Kafka(t, b)).CreatePartitions(t.Context(), 1, "mqtt.other")
	expectPolicyViolations(t, cmp.Or(err, grown.Error()))
}

func TestARetentionCapDeletesRecordsAndSparesUnsettledMessages(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := harness.Start(t, harness.Options{Args: []string{"--set", "retention.interval=1s"}})
	for _, name := range []string{"events", "other"} {
		client.CreateTopic(t, b, name, 1)
		client.Produce(t, client.Kafka(t, b), client.Record(name, 0, "old"))
	}
	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, "audit", amqp.Table{"x-ack-policy": "retain", "x-retention-ms": -1})
	client.PublishConfirmed(t, conn, "audit", "settled")
	client.PublishConfirmed(t, conn, "audit", "unsettled")
	must(t, client.Get(t, ch, "audit").Ack(false))
	admin.LoginSays(t, b, "policy set -operator cap events|audit max-retention-ms=1", 0, `the topic "events" loses`, "set the policy cap")
	admin.LoginSays(t, b, "policy explain events", 0, "max-retention-ms 1 operator policy cap")
	await(t, "the cap to apply", func() error {
		var firsts []int64
		for _, name := range []string{"events", "audit", "other"} {
			first, _ := client.Bounds(t, b, name)
			firsts = append(firsts, first[0])
		}
		return client.ExpectText(fmt.Sprint(firsts), "[1 1 0]")
	})
	client.ExpectConsumed(t, conn, "audit", []string{"unsettled"})
}

func TestAFanoutStopsAtTheQuotaAndDoesNotDelayAShutdown(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	sim.Test(t)
	b := harness.Start(t, harness.Options{Alone: true})
	conn := client.DialAMQP(t, b)
	ch, blocked := client.OpenChannel(t, conn), conn.NotifyBlocked(make(chan amqp.Blocking, 2))
	for _, name := range client.Numbered("q", 10) {
		client.Declare(t, ch, name, nil)
		must(t, ch.QueueBind(name, "", "amq.fanout", false, nil))
	}
	admin.LoginSays(t, b, "limit set max-storage-bytes 100kB", 0)
	must(t, ch.Confirm(false))
	publish := func() *amqp.DeferredConfirmation {
		c, err := ch.PublishWithDeferredConfirm("amq.fanout", "", false, false, amqp.Publishing{DeliveryMode: 2, Body: make([]byte, 20_000)})
		must(t, err)
		return c
	}
	if !publish().Wait() {
		t.Fatal("the first message was refused")
	}
	second := publish()
	client.Arrival(t, blocked)
	began := time.Now()
	must(t, b.Stop())
	if took, isConfirmed := time.Since(began), second.Wait(); took > 10*time.Second || isConfirmed {
		t.Errorf("the shutdown took %v, and the blocked message is confirmed: %v", took, isConfirmed)
	}
}

func TestTombstonesFreeSpaceAtTheQuotaWithinAMargin(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := harness.Start(t, harness.Options{Alone: true, Args: []string{"--set", "retention.interval=1s"}})
	admin.LoginSays(t, b, "topic create table cleanup.policy=compact max.compaction.lag.ms=5000", 0)
	client.CreateTopic(t, b, "events", 1)
	admin.LoginSays(t, b, "limit set max-storage-bytes 100kB", 0)
	produce := func(topic, key string, value []byte) error {
		c := client.Kafka(t, b, kgo.DisableIdempotentWrite(), kgo.RecordRetries(0), kgo.ProducerBatchCompression(kgo.NoCompression()))
		return c.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Key: []byte(key), Value: value}).FirstErr()
	}
	must(t, produce("table", "large", make([]byte, 200_000)))
	if produce("table", "empty", []byte{}) == nil || produce("events", "large", nil) == nil {
		t.Fatal("a record that frees nothing is accepted at the quota")
	}
	must(t, produce("table", "large", nil))
	await(t, "compaction to make room", func() error { return produce("table", "small", []byte("value")) })

	for i := 0; produce("table", fmt.Sprintf("%0100000d", i), nil) == nil; i++ {
		if i == 12 {
			t.Fatal("tombstones exceed the quota by more than 1 MiB and one request")
		}
	}
}

func TestInventedProducerIDsStopAtTheMarginOfTheQuota(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := harness.Start(t, harness.Options{Alone: true})
	client.CreateTopic(t, b, "events", 2)
	admin.LoginSays(t, b, "limit set max-producers 2", 0)
	c := client.Kafka(t, b, kgo.MaxVersions(kversion.V3_9_0()))
	produce := func(id int64, partition int32) error {
		builder := record.NewBuilder()
		builder.SetProducer(id, 0, 0)
		builder.Append(time.Now().UnixMilli(), nil, []byte("event"), nil)
		batch, err := builder.Build()
		must(t, err)
		res, err := (&kmsg.ProduceRequest{Acks: -1, TimeoutMillis: 10_000, Topics: []kmsg.ProduceRequestTopic{
			{Topic: "events", Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: batch.Bytes()}}},
		}}).RequestWith(t.Context(), c.SeedBrokers()[0])
		must(t, err)
		return kerr.ErrorForCode(res.Topics[0].Partitions[0].ErrorCode)
	}
	for id := range int64(12) {
		must(t, produce(id, 0))
	}
	expectPolicyViolations(t, produce(12, 0))
	must(t, produce(0, 1))
}

func TestTheDelayedMessagesOfDeletedObjectsDoNotKeepAQuotaFull(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := harness.Start(t, harness.Options{Alone: true})
	admin.LoginSays(t, b, "limit set max-storage-bytes 100kB", 0)
	shows := func(state string, waiting int) {
		t.Helper()
		await(t, "the quota to be "+state, func() error {
			_, metrics := admin.Get(&harness.Broker{HTTP: "guest:guest@" + b.HTTP}, "/metrics")
			return errors.Join(admin.CheckLogin(t, b, "status", 0, "97.7 KiB "+state), client.ExpectText(metrics, fmt.Sprintf("\npolylog_delayed_messages %d\n", waiting)))
		})
	}
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	for i, name := range []string{"other", "later"} {
		must(t, ch.ExchangeDeclare(name, "x-delayed-message", true, false, false, false, amqp.Table{"x-delayed-type": "fanout"}))
		must(t, ch.Publish(name, "", false, false, amqp.Publishing{Headers: amqp.Table{"x-delay": 86_400_000}, Body: make([]byte, i*200_000)}))
	}
	shows("reached", 2)
	admin.LoginSays(t, b, "exchange purge later", 1, "while it exists")
	must(t, errors.Join(ch.ExchangeDelete("other", false, false), ch.ExchangeDelete("later", false, false)))
	admin.LoginSays(t, b, "exchange purge later", 0, "deleted: 1")
	shows("ok", 1)

	admin.LoginSays(t, b, "topic create mail delay.enable=true", 0)
	client.Produce(t, client.Kafka(t, b), &kgo.Record{Topic: "mail", Value: make([]byte, 200_000), Headers: []kgo.RecordHeader{{Key: "x-delay", Value: []byte("86400000")}}})
	shows("reached", 2)
	admin.LoginSays(t, b, "topic delete mail", 0)
	shows("ok", 1)
}
