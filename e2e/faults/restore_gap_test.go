package faults

import (
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// offsetGap is the default of restore.offset_gap.
const offsetGap = 1 << 24

func TestConsumersOfANodeMissNothingIfProducersReturnFirst(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	restoreWithProducersFirst(t, harness.Start(t, harness.Options{Alone: true, STOMP: true, Env: []string{admin.SecretEnv}}))
}

func TestConsumersOfAClusterMissNothingIfProducersReturnFirst(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	restoreWithProducersFirst(t, harness.StartCluster(t, harness.ClusterOptions{STOMP: true, Env: []string{admin.SecretEnv}}).Nodes...)
}

// countsTheGap matches a metric of missed messages above 0, and one of messages above a million.
var countsTheGap = regexp.MustCompile(`(?m)^\w+missed_messages\S* [1-9].*|^\w+(messages|records|lag)\S* (\d{7,}|\S+e\+\d+)$`)

func restoreWithProducersFirst(t *testing.T, nodes ...*harness.Broker) {
	b, o := nodes[0], admin.NewOperator(t, nodes...)
	conn := client.DialAMQP(t, b)
	client.CreateTopic(t, b, "empty", 1)
	client.CreateTopic(t, b, "shared", 1)
	client.Declare(t, client.OpenChannel(t, conn), "events", amqp.Table{"x-queue-type": "stream"})
	client.Declare(t, client.OpenChannel(t, conn), "jobs", amqp.Table{"x-max-length": 3})
	device := &paho.Connect{ClientID: "device", Properties: &paho.ConnectProperties{SessionExpiryInterval: new(uint32(3600))}}
	subscriber := client.ConnectPaho(t, b, device)
	_, err := subscriber.Subscribe(t.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: "fleet/#", QoS: 1}}})
	must(t, errors.Join(err, subscriber.Disconnect(&paho.Disconnect{})))
	publish := func(body string) {
		for _, name := range []string{"events", "jobs", "shared"} {
			client.PublishConfirmed(t, conn, name, body)
		}
		client.ConnectPaho(t, b, &paho.Connect{CleanStart: true}).Send(&paho.Publish{Topic: "fleet/a", QoS: 1, Payload: []byte(body)})
	}
	publish("kept")
	o.Follow("Make a backup")
	publish("lost")
	for _, n := range nodes {
		must(t, errors.Join(n.Kill(), os.RemoveAll(n.Dir)))
	}
	o.Run(b, "polylog restore -data /var/lib/polylog /backup/polylog")
	for _, step := range []func(*harness.Broker) error{(*harness.Broker).Begin, (*harness.Broker).AwaitReady} {
		for _, n := range nodes {
			must(t, step(n))
		}
	}
	b = nodes[len(nodes)-1]
	expectStream := func(start any, want string) {
		if d := client.Next(t, client.ReadStream(t, b, "events", 10, start)); string(d.Body) != want {
			t.Errorf("a stream consumer at %v gets %q, want %q", start, d.Body, want)
		}
	}
	expectStream("last", "kept")
	conn = client.DialAMQP(t, b)
	publish("first")
	publish("second")
	client.PublishConfirmed(t, conn, "empty", "first", "second")

	expectStream(int64(2), "first")
	for _, name := range []string{"events", "empty", "jobs"} {
		stored := map[string]map[int32]kgo.Offset{name: {0: kgo.NewOffset().At(2)}}
		expectPolled(t, client.Kafka(t, b, kgo.ConsumePartitions(stored), kgo.ConsumeResetOffset(kgo.NoResetOffset())), "first second ")
	}
	ch, all := client.OpenChannel(t, conn), []string{"kept", "first", "second"}
	client.AwaitReady(t, ch, "jobs", len(all))
	client.ExpectConsumed(t, conn, "jobs", all)
	client.ReadAsShareGroup(t, b, "shared", "workers", len(all))
	subscriber = client.ConnectPaho(t, b, device)
	for _, want := range all {
		if m := client.Arrival(t, subscriber.Messages); string(m.Payload) != want {
			t.Errorf("the MQTT session gets %q, want %q", m.Payload, want)
		}
	}
	for _, n := range nodes {
		if _, metrics := admin.Get(n, "/metrics"); countsTheGap.MatchString(metrics) {
			t.Errorf("the gap shows in %q", countsTheGap.FindAllString(metrics, -1))
		}
	}

	// The restore has lost a queue and its binding.
	must(t, errors.Join(ch.Publish("amq.fanout", "", true, false, amqp.Publishing{Body: []byte("returned")}),
		ch.Publish("amq.fanout", "", false, false, amqp.Publishing{Body: []byte("plain")}), ch.Tx(),
		ch.Publish("amq.fanout", "", false, false, amqp.Publishing{Body: []byte("committed")}), ch.TxCommit()))
	must(t, client.DialSTOMP(t, b.STOMP).Send("/exchange/amq.fanout", "stomp"))
	_, session, err := client.DialAMQP10(t, "amqp://guest:guest@"+b.AMQP, nil)
	must(t, err)
	for _, mode := range []amqp10.SenderSettleMode{amqp10.SenderSettleModeSettled, amqp10.SenderSettleModeUnsettled} { // the latter is released
		sender, err := session.NewSender(t.Context(), "/exchanges/amq.fanout", &amqp10.SenderOptions{SettlementMode: &mode})
		must(t, err)
		must(t, errors.Join(sender.Send(t.Context(), amqp10.NewMessage([]byte(mode.String())), nil), sender.Close(t.Context())))
	}
	must(t, session.Close(t.Context()))
	client.Declare(t, ch, "late", nil)
	must(t, ch.QueueBind("late", "", "amq.fanout", false, nil))
	admin.CommandSays(t, b, "queue redrive __undelivered", 0, "moved 4")
	client.ExpectConsumed(t, conn, "late", []string{"plain", "committed", "stomp", "settled"})
}

func TestARestoreWithoutAGapIsReportedAndRefusesLostOffsets(t *testing.T) {
	t.Parallel()
	sim.Only(t, seed.Of(t))
	b := harness.Start(t, harness.Options{Alone: true, Env: []string{"POLYLOG_STORAGE_PINNED_REVISION=8"}})
	client.CreateTopic(t, b, "events", 1)
	client.Produce(t, client.Kafka(t, b), client.Record("events", 0, "kept"))
	restartAsRestored(t, b)
	c := client.Kafka(t, b, kgo.TransactionalID("worker"))
	topics, err := kadm.NewClient(c).ListTopics(t.Context(), "events")
	must(t, err)
	id, epoch, err := c.ProducerID(t.Context())
	must(t, err)
	_, err = (&kmsg.AddOffsetsToTxnRequest{TransactionalID: "worker", ProducerID: id, ProducerEpoch: epoch, Group: "g"}).RequestWith(t.Context(), c)
	must(t, err)
	for offset, want := range []error{nil, nil, kerr.IllegalGeneration} {
		resp, err := (&kmsg.TxnOffsetCommitRequest{
			TransactionalID: "worker", ProducerID: id, ProducerEpoch: epoch, Group: "g", Generation: -1,
			Topics: []kmsg.TxnOffsetCommitRequestTopic{{
				Topic: "events", TopicID: topics["events"].ID,
				Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: int64(offset), LeaderEpoch: -1}},
			}},
		}).RequestWith(t.Context(), c)
		must(t, err)
		if err := kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode); !errors.Is(err, want) {
			t.Errorf("a transaction's commit of the offset %d gets %v, want %v", offset, err, want)
		}
	}
	time.Sleep(10 * time.Second) // incidents are collected periodically
	admin.LoginSays(t, b, "status", 0, "reused-offsets", "lost-offset")
}

func TestConsumersRevealASecondRestoreOfTheSameBackup(t *testing.T) {
	t.Parallel()
	sim.Only(t, seed.Of(t))
	time.Sleep(time.Until(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC))) // simulated; epochs need a plausible clock
	b := harness.Start(t, harness.Options{Alone: true, Env: []string{admin.SecretEnv}})
	o := admin.NewOperator(t, b)
	client.CreateTopic(t, b, "events", 1)
	publish := func(bodies ...string) { client.PublishConfirmed(t, client.DialAMQP(t, b), "events", bodies...) }
	restore := func(bodies ...string) {
		must(t, errors.Join(b.Kill(), os.RemoveAll(b.Dir)))
		o.Run(b, "polylog restore -data /var/lib/polylog /backup/polylog")
		must(t, b.Start())
		publish(bodies...)
	}
	consumer := func(at int64) *kgo.Client {
		return client.Kafka(t, b, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"events": {0: kgo.NewOffset().At(at)}}))
	}
	publish("kept")
	o.Follow("Make a backup")
	publish("lost")
	running := consumer(0)
	expectPolled(t, running, "kept lost ")
	restore("a", "b")
	expectPolled(t, running, "(truncated at 1) a b ")
	time.Sleep(10 * time.Second) // incidents are collected periodically
	if overview := admin.CallAPI(t, b.HTTP, "GET overview", ``); strings.Contains(overview, "reused-offsets") {
		t.Errorf("the first restore is reported: %s", overview)
	}

	restore("c", "d", "e")
	expectPolled(t, running, "(truncated at 1) c d e ")
	admin.AwaitAPI(t, b, "overview", "reused-offsets", "has read from an earlier restore")
	running.Close()

	restore("f")
	consumer(4 + offsetGap)
	admin.AwaitAPI(t, b, "overview", "reused-offsets", "is beyond its partition")
}

func TestAGapAfterCompactedRecordsIsNoLag(t *testing.T) {
	t.Parallel()
	sim.Only(t, seed.Of(t))
	b := harness.Start(t, harness.Options{Alone: true, Env: []string{"POLYLOG_RETENTION_INTERVAL=1s", admin.SecretEnv}})
	c := client.Kafka(t, b)
	config := map[string]*string{"cleanup.policy": new("compact"), "delete.retention.ms": new("1"), "segment.ms": new("100")}
	_, err := kadm.NewClient(c).CreateTopic(t.Context(), 1, 1, config, "table")
	must(t, err)
	client.Produce(t, c, &kgo.Record{Topic: "table", Key: []byte("kept"), Value: []byte("1")})
	client.Produce(t, c, &kgo.Record{Topic: "table", Key: []byte("deleted")})
	admin.CommandSays(t, b, "group reset idle table -to 1", 0)
	time.Sleep(30 * time.Second) // compaction removes the tombstone
	restartAsRestored(t, b)
	offsets, err := kadm.NewClient(client.Kafka(t, b)).FetchOffsets(t.Context(), "idle")
	if at := offsets["table"][0].At; at != 2+offsetGap {
		t.Errorf("the group is at %d (%v), want the end of the partition", at, err)
	}
}

func TestTailCountsNoGapAsMissedMessages(t *testing.T) {
	t.Parallel()
	sim.Only(t, seed.Of(t))
	b := harness.Start(t, harness.Options{Alone: true, Env: []string{admin.SecretEnv}})
	client.CreateTopic(t, b, "events", 1)
	client.PublishConfirmed(t, client.DialAMQP(t, b), "events", "before")
	restartAsRestored(t, b)
	client.PublishConfirmed(t, client.DialAMQP(t, b), "events", "after")
	if out, status := admin.RunAtNode(t.Context(), b, "topic tail events -from earliest -count 2"); status != 0 || strings.Contains(out, "unseen") {
		t.Errorf("tail prints %s", out)
	}
}
