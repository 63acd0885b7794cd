package faults

import (
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// partitionEnds are the ways in which a partition can end. Each is read again after a restore.
var partitionEnds = []struct {
	name string
	// messages is how many committed messages are left, and end is the end offset.
	messages int
	end      int64
	// lacksLast means that no message has the last offset, as after a transaction on Kafka.
	lacksLast bool
	create    func(t *testing.T, b *harness.Broker, name string)
}{
	{"empty", 0, 0, false, func(t *testing.T, b *harness.Broker, name string) { client.CreateTopic(t, b, name, 1) }},
	{"written", 1, 1, false, func(t *testing.T, b *harness.Broker, name string) {
		client.CreateTopic(t, b, name, 1)
		client.Produce(t, client.Kafka(t, b), client.Record(name, 0, "kept"))
	}},
	{"acknowledged", 1, 2, true, func(t *testing.T, b *harness.Broker, name string) {
		ch := queueBehindAHeldMessage(t, b, name, "")
		must(t, client.Get(t, ch, name).Ack(false))
	}},
	{"expired", 1, 2, true, func(t *testing.T, b *harness.Broker, name string) { queueBehindAHeldMessage(t, b, name, "1000") }},
	{"purged", 1, 2, true, func(t *testing.T, b *harness.Broker, name string) {
		_, err := queueBehindAHeldMessage(t, b, name, "").QueuePurge(name, false)
		must(t, err)
	}},
	{"past-retention", 0, 1, false, func(t *testing.T, b *harness.Broker, name string) {
		admin.CommandSays(t, b, "topic create "+name+" retention.ms=1", 0)
		client.Produce(t, client.Kafka(t, b), client.Record(name, 0, "old"))
	}},
	{"compacted", 2, 3, false, func(t *testing.T, b *harness.Broker, name string) {
		admin.CommandSays(t, b, "topic create "+name+" cleanup.policy=compact segment.ms=100 delete.retention.ms=1", 0)
		client.Produce(t, client.Kafka(t, b, kgo.DefaultProduceTopic(name)),
			kgo.KeyStringRecord("a", "1"), kgo.KeyStringRecord("b", "2"), &kgo.Record{Key: []byte("b")})
	}},
	{"aborted", 1, 3, true, func(t *testing.T, b *harness.Broker, name string) {
		client.CreateTopic(t, b, name, 1)
		abortAfterOneRecord(t, b, name)
	}},
	{"aborted-in-a-queue", 1, 2, true, func(t *testing.T, b *harness.Broker, name string) {
		client.Declare(t, client.OpenChannel(t, client.DialAMQP(t, b)), name, nil)
		abortAfterOneRecord(t, b, name)
	}},
	{"imported", 1, 100_000, true, func(t *testing.T, b *harness.Broker, name string) {
		records := record.NewBuilder()
		records.Append(time.Now().UnixMilli(), nil, []byte("kept"), nil)
		batch, err := records.AppendTo(nil)
		must(t, err)
		const step = "POST polylog/imports/%2F/"
		admin.CallAPI(t, b.HTTP, step+"topic", fmt.Sprintf(`{"name": %q, "source": "old", "partitions": 1}`, name))
		admin.CallAPI(t, b.HTTP, step+"records", fmt.Sprintf(`[{"topic": %q, "from": 0, "to": 100000, "bytes": %d}]`+"\n%s", name, len(batch), batch))
		admin.CallAPI(t, b.HTTP, step+"finish", fmt.Sprintf(`{"name": %q}`, name))
	}},
}

// queueBehindAHeldMessage declares a queue with an unacknowledged message and a ready one.
func queueBehindAHeldMessage(t *testing.T, b *harness.Broker, name, expiration string) *amqp.Channel {
	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, name, amqp.Table{"x-ack-policy": "delete"})
	client.PublishConfirmed(t, conn, name, "kept")
	client.Get(t, ch, name)
	must(t, ch.Publish("", name, false, false, amqp.Publishing{Expiration: expiration}))
	client.AwaitAppended(t, b, name, 2)
	return ch
}

func abortAfterOneRecord(t *testing.T, b *harness.Broker, name string) {
	client.Produce(t, client.Kafka(t, b), client.Record(name, 0, "kept"))
	c := client.ClusterKafka(t, b, kgo.TransactionalID(name))
	client.Transact(t, c, "aborted", name)
	must(t, c.EndTransaction(t.Context(), kgo.TryAbort))
}

func TestPartitionEndsAreReachedByEveryReader(t *testing.T) {
	t.Parallel()
	env := []string{admin.SecretEnv, "POLYLOG_RETENTION_INTERVAL=1s"}
	t.Run("one node", func(t *testing.T) {
		sim.Only(t, seed.Of(t))
		crossPartitionEnds(t, harness.Start(t, harness.Options{Alone: true, Env: env}))
	})
	t.Run("three nodes", func(t *testing.T) {
		sim.Only(t, seed.Of(t))
		crossPartitionEnds(t, harness.StartCluster(t, harness.ClusterOptions{Env: env}).Nodes...)
	})
}

func crossPartitionEnds(t *testing.T, nodes ...*harness.Broker) {
	b := nodes[0]
	for _, e := range partitionEnds {
		e.create(t, b, e.name)
	}
	readPartitionEnds(t, nodes[len(nodes)-1], "before the restore")
	restoreFromNewBackup(t, nodes...)
	readPartitionEnds(t, nodes[len(nodes)-1], "after the restore")
}

func restoreFromNewBackup(t *testing.T, nodes ...*harness.Broker) {
	b, o := nodes[0], admin.NewOperator(t, nodes...)
	o.Follow("Make a backup")
	for _, n := range nodes {
		must(t, errors.Join(n.Kill(), os.RemoveAll(n.Dir)))
	}
	o.Run(b, "polylog restore -data /var/lib/polylog /backup/polylog")
	for _, step := range []func(*harness.Broker) error{(*harness.Broker).Begin, (*harness.Broker).AwaitReady} {
		for _, n := range nodes {
			must(t, step(n))
		}
	}
}

func readPartitionEnds(t *testing.T, b *harness.Broker, when string) {
	time.Sleep(15 * time.Second) // simulated, for expiry, retention and compaction
	c, groups := client.Kafka(t, b, fetchByName), kadm.NewClient(client.ClusterKafka(t, b))
	for _, e := range partitionEnds {
		first, _ := client.Bounds(t, b, e.name)
		for level, isolation := range []kgo.IsolationLevel{kgo.ReadUncommitted(), kgo.ReadCommitted()} {
			expect := func(what string, got, want int64) {
				if got != want {
					t.Errorf("%s, %s, isolation level %d: %s is %d, want %d", e.name, when, level, what, got, want)
				}
			}
			// As in librdkafka, only messages and markers advance the position.
			next, position, afterMessages, messages := first[0], first[0], first[0], 0
			var high int64
			for from := int64(-1); from < next; {
				from = next
				p := fetchAt(t, c, e.name, from, int8(level))
				var got kgo.FetchPartition
				how := kgo.ProcessFetchPartitionOpts{Offset: from, IsolationLevel: isolation, KeepControlRecords: true}
				got, next = kgo.ProcessFetchPartition(how, p, kgo.DefaultDecompressor(), nil)
				must(t, got.Err)
				for _, r := range got.Records {
					if position = r.Offset + 1; !r.Attrs.IsControl() && (level == 1 || string(r.Value) != "aborted") {
						afterMessages, messages = position, messages+1
					}
				}
				high = []int64{p.HighWatermark, p.LastStableOffset}[level]
				expect("the end in a fetch", high, e.end)
			}
			list := groups.ListEndOffsets
			if level == 1 {
				list = groups.ListCommittedOffsets
			}
			ends, err := list(t.Context(), e.name)
			must(t, errors.Join(err, ends.Error()))
			expect("the listed end", ends[e.name][0].Offset, e.end)
			expect("the number of messages", int64(messages), int64(e.messages))
			if !e.lacksLast {
				expect("the offset after the last record", afterMessages, e.end)
			}
			expect("the position", position, e.end)
			expect("the offset of the end-of-partition event", next, high)

			var commit kadm.Offsets
			commit.AddOffset(e.name, 0, position, -1)
			must(t, groups.CommitAllOffsets(t.Context(), "readers", commit))
			offsets, err := groups.FetchOffsets(t.Context(), "readers")
			must(t, err)
			expect("the lag", e.end-offsets[e.name][0].At, 0)
		}
	}
}

// fetchByName limits a client to the versions of Fetch that fetchAt can send.
var fetchByName = kgo.MaxVersions(kversion.V3_0_0())

// fetchAt fetches once from a topic's first partition, without waiting.
func fetchAt(t *testing.T, c *kgo.Client, topic string, offset int64, isolation int8) *kmsg.FetchResponseTopicPartition {
	t.Helper()
	req, p := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	p.FetchOffset, p.PartitionMaxBytes = offset, 1<<20
	req.IsolationLevel, req.Topics = isolation, []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	resp, err := req.RequestWith(t.Context(), c)
	must(t, err)
	return &resp.Topics[0].Partitions[0]
}
