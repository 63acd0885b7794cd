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

// offsetGap is the gap of a broker that has fixedGap in its environment.
const (
	offsetGap = 1 << 24
	fixedGap  = "POLYLOG_RESTORE_OFFSET_GAP=16777216"
)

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

func TestARestoreWithoutAGapRefusesLostOffsets(t *testing.T) {
	t.Parallel()
	sim.Only(t, seed.Of(t))
	b := harness.Start(t, harness.Options{Alone: true, Env: []string{"POLYLOG_RESTORE_OFFSET_GAP=0"}})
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
	admin.LoginSays(t, b, "status", 0, "lost-offset")
}

func TestConsumersRevealASecondRestoreOfTheSameBackup(t *testing.T) {
	t.Parallel()
	sim.Only(t, seed.Of(t))
	time.Sleep(time.Until(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC))) // simulated; epochs need a plausible clock
	b := harness.Start(t, harness.Options{Alone: true, Env: []string{admin.SecretEnv, fixedGap}})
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

func TestASecondRestoreOfTheSameDataReusesNoOffset(t *testing.T) {
	t.Parallel()
	for _, way := range []string{"restore", "copy", "bucket", "standby"} {
		t.Run(way, func(t *testing.T) {
			sim.Only(t, seed.Of(t))
			bucket, backup := t.TempDir(), t.TempDir()
			env := []string{admin.SecretEnv, "POLYLOG_TIER_URL=" + bucket}
			b := harness.Start(t, harness.Options{Alone: true, Env: env})
			o := admin.NewOperator(t, b).WithSettings(env)
			client.CreateTopic(t, b, "events", 1)
			admin.CommandSays(t, b, "backup "+backup, 0)
			admin.LoginSays(t, b, "tier snapshot", 0)
			must(t, b.Kill())
			objects, used := t.TempDir(), int64(offsetGap)
			must(t, os.CopyFS(objects, os.DirFS(bucket)))
			for range 2 {
				must(t, errors.Join(os.RemoveAll(b.Dir), os.RemoveAll(bucket), os.CopyFS(bucket, os.DirFS(objects))))
				time.Sleep(time.Minute) // simulated
				switch way {
				case "restore":
					admin.Output(t, "restore", "-data", b.Dir, backup)
				case "copy":
					must(t, os.CopyFS(b.Dir, os.DirFS(backup)))
				case "bucket":
					o.Run(b, "polylog tier restore -config /etc/polylog/polylog.yaml /var/lib/polylog")
				case "standby":
					admin.FollowOnce(t, env, b.Dir)
				}
				must(t, b.Start())
				first := client.Record("events", 0, "new")
				client.Produce(t, client.Kafka(t, b), first)
				if first.Offset < used || first.Offset > offsetGap+1e6 {
					t.Fatalf("the first new record has the offset %d, want a little more than %d", first.Offset, used)
				}
				used = first.Offset + 100_000 // as many records may follow within the minute
				must(t, b.Kill())
			}
		})
	}
}

func TestLocalStateWithLostRecordsIsRebuiltOrReported(t *testing.T) {
	t.Parallel()
	sim.Only(t, seed.Of(t))
	const changelog, streams = "billing-counts-changelog", "billing-StateUpdater-1-restore-consumer"
	b := harness.Start(t, harness.Options{Alone: true, Env: []string{admin.SecretEnv, fixedGap}})
	write := func(topic, value string) {
		client.Produce(t, client.Kafka(t, b), &kgo.Record{Topic: topic, Key: []byte(value), Value: []byte(value)})
	}
	for _, topic := range []string{changelog, "table"} {
		admin.CommandSays(t, b, "topic create "+topic+" cleanup.policy=compact", 0)
		write(topic, "kept")
	}
	restartAsRestored(t, b)
	ends, err := kadm.NewClient(client.Kafka(t, b, kgo.ClientID("billing-admin"))).ListEndOffsets(t.Context(), changelog)
	if end := ends[changelog][0].Offset; end != 1+offsetGap {
		t.Errorf("the changelog ends at %d (%v), so Kafka Streams would not fetch", end, err)
	}
	for offset, want := range map[int64]error{1: nil, 2: kerr.OffsetOutOfRange, 1 + offsetGap: nil} {
		p := fetchAt(t, client.Kafka(t, b, kgo.ClientID(streams), fetchByName), changelog, offset, 0)
		if err := kerr.ErrorForCode(p.ErrorCode); !errors.Is(err, want) {
			t.Errorf("Kafka Streams gets %v at the offset %d, want %v", err, offset, want)
		}
	}

	c := client.Kafka(t, b, kgo.ClientID("cache"), fetchByName)
	fetchAt(t, c, changelog, offsetGap-5, 0) // as a tool that shows the newest records
	if p := fetchAt(t, c, "table", 5, 0); p.ErrorCode != 0 || p.HighWatermark != 5 {
		t.Errorf("a consumer in the gap gets the code %d and the end %d", p.ErrorCode, p.HighWatermark)
	}
	admin.AwaitAPI(t, b, "overview", "lost-state", "cache", "table")
	if overview := admin.CallAPI(t, b.HTTP, "GET overview", ``); strings.Contains(overview, changelog) {
		t.Errorf("the changelog is reported: %s", overview)
	}
	var lost kadm.Offsets
	lost.AddOffset("table", 0, 5, -1)
	must(t, kadm.NewClient(c).CommitAllOffsets(t.Context(), "cache", lost))
	if offsets, err := kadm.NewClient(c).FetchOffsets(t.Context(), "cache"); offsets["table"][0].At != 1 {
		t.Errorf("a group in the gap is at %v (%v), want the end", offsets, err)
	}
	write("table", "new")
	stored := map[string]map[int32]kgo.Offset{"table": {0: kgo.NewOffset().At(5)}}
	expectPolled(t, client.Kafka(t, b, kgo.ConsumePartitions(stored), kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd())), "new ")
}

func TestAGapAfterCompactedRecordsIsNoLag(t *testing.T) {
	t.Parallel()
	sim.Only(t, seed.Of(t))
	env := []string{"POLYLOG_RETENTION_INTERVAL=1s", "POLYLOG_STORAGE_ERASE_AFTER=1h", admin.SecretEnv}
	b := harness.Start(t, harness.Options{Alone: true, Env: env})
	c := client.Kafka(t, b)
	config := map[string]*string{"cleanup.policy": new("compact"), "delete.retention.ms": new("1"), "segment.ms": new("100")}
	_, err := kadm.NewClient(c).CreateTopic(t.Context(), 1, 1, config, "table")
	must(t, err)
	client.Produce(t, c, &kgo.Record{Topic: "table", Key: []byte("kept"), Value: []byte("1")})
	client.Produce(t, c, &kgo.Record{Topic: "table", Key: []byte("deleted")})
	admin.CommandSays(t, b, "group reset idle table -to 1", 0)
	time.Sleep(30 * time.Second) // compaction removes the last tombstone, so that its key is erased
	restartAsRestored(t, b)
	offsets, err := kadm.NewClient(client.Kafka(t, b)).FetchOffsets(t.Context(), "idle")
	if at := offsets["table"][0].At; at != 2 {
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
