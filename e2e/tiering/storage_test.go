package tiering

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/internal/traffic"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

func TestTieredStorageNeedsABucket(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv}})
	admin.CommandSays(t, b, "topic create clicks remote.storage.enable=true", 1, "set tier.url")
	admin.LoginSays(t, b, "policy set all .* remote-storage-enable=true", 1, "set tier.url")
	_, err := client.OpenChannel(t, client.DialAMQP(t, b)).QueueDeclare("jobs", true, false, false, false, amqp.Table{"x-remote-storage-enable": true})
	if e, ok := errors.AsType[*amqp.Error](err); !ok || e.Code != amqp.PreconditionFailed || !strings.Contains(e.Reason, "set tier.url") {
		t.Errorf("declaring a queue: %v", err)
	}
	// A tiered topic of Kafka can be imported all the same.
	const wish = `{"name":"old","source":"s","partitions":1,"settings":{"remote.storage.enable":"true"}}`
	must(t, client.ExpectText(admin.CallAPI(t, b.HTTP, "POST polylog/imports/%2F/topic", wish), "is left out", "set tier.url"))
}

func TestTieredRecordsLeaveADiskWithAnAlarm(t *testing.T) {
	t.Parallel()
	env := append(harness.EagerTiers(t.TempDir()), admin.SecretEnv, "POLYLOG_TIER_LOCAL_TIME=1h")
	b := harness.Start(t, harness.Options{Alone: true, Env: env})
	client.CreateTopic(t, b, "clicks", 1)
	client.Produce(t, client.Kafka(t, b), &kgo.Record{Topic: "clicks", Value: []byte("new")})
	b.Setenv("POLYLOG_STORAGE_FREE_MIN", "4096GiB")
	must(t, b.Restart())
	admin.CommandSoonSays(t, b, "topic show clicks", "bucket 1 record, ")
}

func TestTieredRecordsAreReadAfterARestart(t *testing.T) {
	t.Parallel()
	bucket := t.TempDir()
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv, "POLYLOG_TIER_URL=" + bucket, "POLYLOG_TIER_OBJECT_MIN=1"}})
	admin.CommandSays(t, b, "topic create clicks remote.storage.enable=true local.retention.ms=0", 0)
	admin.LoginSays(t, b, "policy set backlog ^jobs remote-storage-enable=true,local-retention-ms=0", 0)
	conn := client.DialAMQP(t, b)
	client.Declare(t, client.OpenChannel(t, conn), "jobs", nil)
	client.Declare(t, client.OpenChannel(t, conn), "jobs.limited", amqp.Table{"x-max-length": 5})
	must(t, b.Settle())
	client.PublishConfirmed(t, conn, "jobs", "a", "b")
	client.Produce(t, client.Kafka(t, b), &kgo.Record{Topic: "clicks", Value: []byte("old")})
	admin.CommandSoonSays(t, b, "topic show clicks", "bucket 1 record, ", " in 1 object; 0 B local")
	admin.CommandSoonSays(t, b, "topic show jobs", "bucket 2 records")
	admin.CommandSays(t, b, "topic show jobs.limited", 0, "no records move, because the queue has a length limit")
	admin.CommandSays(t, b, "topic set clicks remote.storage.enable=false cleanup.policy=compact", 1, "has records in the bucket")
	admin.AwaitAPI(t, b, "polylog/topics/%2F/clicks/offsets", `"first_local":1`)
	if objects := admin.Metric(b, "polylog_tier_objects"); objects < 2 {
		t.Errorf("the metrics count %v objects", objects)
	}

	must(t, b.Stop())
	away := filepath.Join(t.TempDir(), "away")
	must(t, os.Rename(bucket, away))
	must(t, b.Start())
	client.Produce(t, client.Kafka(t, b), &kgo.Record{Topic: "clicks", Value: []byte("new")})
	c := client.Fetcher(t, b)
	await(t, "a storage error", func() error {
		if rs, err := client.FetchOn(t.Context(), c, "clicks", map[int32]int64{0: 0}); !errors.Is(err, kerr.KafkaStorageError) {
			return fmt.Errorf("%d records, %w", len(rs), err)
		}
		return nil
	})

	admin.LoginSays(t, b, "tier status", 1, "owner unknown")
	must(t, os.Rename(away, bucket))
	if rs := client.FetchAll(t, b, "clicks"); len(rs) != 2 || string(rs[0].Value) != "old" || string(rs[1].Value) != "new" {
		t.Errorf("got %d records: %v", len(rs), rs)
	}
	ds, err := client.OpenChannel(t, client.DialAMQP(t, b)).Consume("jobs", "", true, false, false, false, nil)
	must(t, err)
	if got := string(client.Next(t, ds).Body) + string(client.Next(t, ds).Body); got != "ab" {
		t.Errorf("the queue hands out %q", got)
	}
}

// The bodies of the tests with much data begin with their number.
const tieredBody = 64 << 10

func tieredValue(n int) []byte { return fmt.Appendf(nil, "%-*d", tieredBody, n) }

// produceNumbered stores the records from..to in partition 0, uncompressed.
func produceNumbered(t testing.TB, b *harness.Broker, topic string, from, to int) {
	t.Helper()
	c := client.Kafka(t, b, kgo.ProducerBatchCompression(kgo.NoCompression()))
	defer c.Close()
	for from < to {
		var some []*kgo.Record
		for ; from < to && len(some) < 64; from++ {
			some = append(some, &kgo.Record{Topic: topic, Value: tieredValue(from)})
		}
		client.Produce(t, c, some...)
	}
}

// expectNumbered reads the records 0..n with an ordinary consumer.
func expectNumbered(t testing.TB, b *harness.Broker, topic string, n int) {
	t.Helper()
	c := client.Kafka(t, b, kgo.ConsumeTopics(topic))
	defer c.Close()
	for want := 0; want < n; {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		fetches := c.PollFetches(ctx)
		cancel()
		must(t, fetches.Err())
		for r := range fetches.RecordsAll() {
			if got := strings.TrimSpace(string(r.Value[:20])); got != strconv.Itoa(want) {
				t.Fatalf("offset %d of %s is record %s, want %d", r.Offset, b.Name, got, want)
			}
			want++
		}
	}
}

// Nothing is due by the local retention, so only the full disks send records away.
func TestTieredHistoryIsTenTimesTheDisk(t *testing.T) {
	seed.Soak(t)
	seed.NeedsDisks(t, harness.SmallDisks())
	t.Parallel()
	const records = 10 * traffic.BacklogDisk / tieredBody
	c := harness.StartCluster(t, harness.ClusterOptions{
		DiskBytes: traffic.BacklogDisk, Env: []string{admin.SecretEnv, "POLYLOG_TIER_URL=" + t.TempDir(), "POLYLOG_TIER_DEFAULT=true"},
	})
	client.Declare(t, client.OpenChannel(t, client.DialAMQP(t, c.Nodes[0])), "backlog", nil)
	must(t, c.AwaitEqual(patience))
	produceNumbered(t, c.Nodes[0], "backlog", 0, records)
	expectNumbered(t, c.Nodes[1], "backlog", records)
	ch := client.OpenChannel(t, client.DialAMQP(t, c.Nodes[2]))
	must(t, ch.Qos(100, 0, false))
	ds, err := ch.Consume("backlog", "", false, false, false, false, nil)
	must(t, err)
	for want := range records {
		d := client.Next(t, ds)
		if got := strings.TrimSpace(string(d.Body[:20])); got != strconv.Itoa(want) {
			t.Fatalf("the queue hands out %s, want %d", got, want)
		}
		must(t, d.Ack(false))
	}
	admin.AwaitMetric(t, "polylog_tier_objects", 0, c.Nodes...)
}

func leaderAmong(t *testing.T, c *harness.Cluster) (leader *harness.Broker) {
	await(t, "a leader", func() error {
		for _, b := range c.Nodes {
			if s, err := b.Status(); err == nil && s.Leader == b.Name {
				leader = b
				return nil
			}
		}
		return errors.New("no node leads")
	})
	return leader
}

func TestTieredClusterOutlivesItsUploaders(t *testing.T) {
	seed.Soak(t)
	t.Parallel()
	sim.Test(t)
	const perRound, rounds = 300, 3
	bucket := t.TempDir()
	c := harness.StartCluster(t, harness.ClusterOptions{Env: append(harness.EagerTiers(bucket), admin.SecretEnv), Args: []string{"--set", "cluster.gone_after=3s"}})
	client.CreateTopic(t, c.Nodes[0], "clicks", 1)
	admin.AwaitMetric(t, "polylog_tier_objects", 0, c.Nodes...)

	// One node looks at another directory, and so no node may drop a record.
	odd := c.Nodes[0]
	if odd == leaderAmong(t, c) {
		odd = c.Nodes[1]
	}
	odd.Setenv("POLYLOG_TIER_URL", t.TempDir())
	must(t, odd.Restart())
	produceNumbered(t, odd, "clicks", 0, perRound)
	admin.AwaitMetric(t, "polylog_tier_uploads_blocked", 1, leaderAmong(t, c))
	admin.AwaitAPI(t, odd, "overview", "have not read the bucket since they started: "+odd.Name)
	admin.CommandSays(t, odd, "topic show clicks", 0, "bucket no records")
	odd.Setenv("POLYLOG_TIER_URL", bucket)
	must(t, odd.Restart())

	for round := 1; round <= rounds; round++ {
		leader := leaderAmong(t, c)
		produceNumbered(t, leader, "clicks", round*perRound, (round+1)*perRound)
		must(t, errors.Join(leader.Kill(), leader.Start()))
		_, err := c.AwaitWhole(2 * patience)
		must(t, err)
	}
	const all = (rounds + 1) * perRound
	admin.CommandSoonSays(t, odd, "topic show clicks", "; 0 B local")
	must(t, c.AwaitEqual(patience))
	joined, err := c.Add("n4")
	must(t, err)
	must(t, joined.Start())
	for _, b := range c.Nodes {
		expectNumbered(t, b, "clicks", all)
	}
}
