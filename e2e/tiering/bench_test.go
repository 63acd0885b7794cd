package tiering

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/internal/traffic"
)

// These benchmarks report medians of ratios whose two sides take turns. They use the first S3
// server that E2E_S3 names, which shares the machine with the broker and the clients.

// tieredLoad is the records of 1 KiB that one turn writes or reads.
const tieredLoad = 512 << 10

const noSnapshots = "POLYLOG_TIER_SNAPSHOT_INTERVAL=0"

func benchS3(b *testing.B) *harness.S3Server {
	if len(harness.S3Servers()) == 0 {
		b.Fatal("run scripts/buckets.sh, and name a server in E2E_S3")
	}
	return harness.StartS3(b, harness.S3Servers()[0])
}

// tieredEnv moves everything at once.
func tieredEnv(s3 *harness.S3Server, more ...string) []string {
	env := []string{"POLYLOG_TIER_DEFAULT=true", "POLYLOG_TIER_LOCAL_TIME=0s"}
	return slices.Concat(s3.Env(), env, more)
}

// produceLoad stores so many records of 1 KiB in a topic, and returns how long that took.
func produceLoad(b *testing.B, broker *harness.Broker, topic string, records int) time.Duration {
	c := client.Kafka(b, broker, kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.AllowAutoTopicCreation())
	defer c.Close()
	value := make([]byte, 1024)
	client.Produce(b, c, &kgo.Record{Topic: topic, Value: value})
	began := time.Now()
	for range records - 1 {
		c.Produce(b.Context(), &kgo.Record{Topic: topic, Value: value}, func(_ *kgo.Record, err error) {
			if err != nil {
				b.Error(err)
			}
		})
	}
	must(b, c.Flush(b.Context()))
	return time.Since(began)
}

// awaitUploads waits until all but a remainder of so many records of 1 KiB are in the bucket.
func awaitUploads(b *testing.B, broker *harness.Broker, records int) {
	must(b, harness.Await(time.Hour, "the uploads", func() error {
		if bytes := admin.Metric(broker, "polylog_tier_bytes"); int(bytes) < records<<10-4<<20 {
			return fmt.Errorf("%v bytes are in the bucket", bytes)
		}
		return nil
	}))
}

// BenchmarkTieredPublish compares a producer's rate while its records are uploaded with its rate on
// a broker without a bucket.
func BenchmarkTieredPublish(b *testing.B) {
	plain := harness.Start(b, harness.Options{Alone: true})
	tiered := harness.Start(b, harness.Options{Alone: true, Env: tieredEnv(benchS3(b))})
	var ratios []float64
	for turn := 1; b.Loop(); turn++ {
		without, with := produceLoad(b, plain, "load", tieredLoad), produceLoad(b, tiered, "load", tieredLoad)
		b.Logf("%v without a bucket and %v with it, where %.0f MiB are uploaded in all", without, with, admin.Metric(tiered, "polylog_tier_bytes")/(1<<20))
		ratios = append(ratios, without.Seconds()/with.Seconds())
		awaitUploads(b, tiered, turn*tieredLoad)
	}
	traffic.ReportMedian(b, ratios, "of-the-rate")
}

// BenchmarkTieredHang compares the rate at which recent records are written and read while an
// upload and a reader of remote records wait for a bucket that hangs, with their rate while the
// bucket is idle.
func BenchmarkTieredHang(b *testing.B) {
	s3 := benchS3(b)
	broker := harness.Start(b, harness.Options{Alone: true, Env: tieredEnv(s3)})
	adm := kadm.NewClient(client.Kafka(b, broker))
	localTraffic := func(topic string) time.Duration {
		created, err := adm.CreateTopic(b.Context(), 1, 1, map[string]*string{"local.retention.ms": new("3600000")}, topic)
		must(b, errors.Join(err, created.Err))
		took := produceLoad(b, broker, topic, tieredLoad) + traffic.TimeConsumer(b, broker, topic, tieredLoad)
		deleted, err := adm.DeleteTopic(b.Context(), topic)
		must(b, errors.Join(err, deleted.Err))
		return took
	}
	const due = 16 << 10 // records, which are enough for an object
	produceLoad(b, broker, "load", due)
	var ratios []float64
	for turn := 1; b.Loop(); turn++ {
		awaitUploads(b, broker, turn*due)
		// Both sides begin with a start, which empties the cache.
		must(b, broker.Restart())
		idle := localTraffic(fmt.Sprint("idle", turn))
		must(b, broker.Restart())
		must(b, s3.Pause())
		produceLoad(b, broker, "load", due)
		cold := client.Kafka(b, broker, kgo.ConsumeTopics("load"))
		hanging := localTraffic(fmt.Sprint("hanging", turn))
		if waiting, read := admin.Metric(broker, "polylog_tier_waiting_bytes"), cold.BufferedFetchRecords(); waiting <= 0 || read > 0 {
			b.Fatalf("the bucket does not hang: %v bytes wait for it, and %d records were read", waiting, read)
		}
		cold.Close()
		must(b, s3.Resume())
		b.Logf("%v with an idle bucket and %v with one that hangs", idle, hanging)
		ratios = append(ratios, idle.Seconds()/hanging.Seconds())
	}
	traffic.ReportMedian(b, ratios, "of-the-rate")
}

// BenchmarkTieredRead compares the rate at which one consumer reads remote records with that of
// downloading their objects one after another.
func BenchmarkTieredRead(b *testing.B) {
	s3 := benchS3(b)
	broker := harness.Start(b, harness.Options{Alone: true, Env: tieredEnv(s3, noSnapshots, "POLYLOG_LIMITS_MEMORY=512MiB")})
	produceLoad(b, broker, "load", tieredLoad)
	awaitUploads(b, broker, tieredLoad)
	direct, err := minio.New(strings.TrimPrefix(s3.Endpoint, "http://"), &minio.Options{
		Creds: credentials.NewStaticV4(harness.S3AccessKey, harness.S3SecretKey, ""), Region: harness.S3Region,
	})
	must(b, err)
	var ratios []float64
	for b.Loop() {
		must(b, broker.Restart()) // empties the cache
		plain, consumed := downloadAll(b, direct), traffic.TimeConsumer(b, broker, "load", tieredLoad)
		usage, err := broker.Usage()
		must(b, err)
		b.Logf("downloading takes %v and consuming %v; the broker has used %+v", plain, consumed, usage)
		ratios = append(ratios, plain.Seconds()/consumed.Seconds())
	}
	traffic.ReportMedian(b, ratios, "of-a-download")
}

func downloadAll(b *testing.B, c *minio.Client) time.Duration {
	began := time.Now()
	for entry := range c.ListObjects(b.Context(), harness.S3Bucket, minio.ListObjectsOptions{Recursive: true}) {
		must(b, entry.Err)
		o, err := c.GetObject(b.Context(), harness.S3Bucket, entry.Key, minio.GetObjectOptions{})
		must(b, err)
		_, err = io.Copy(io.Discard, o)
		must(b, err)
		must(b, o.Close())
	}
	return time.Since(began)
}

// BenchmarkTieredHistory compares how long a node takes to start, and a new one to join, in two
// clusters of which one has ten times the remote history of the other.
func BenchmarkTieredHistory(b *testing.B) {
	env := tieredEnv(benchS3(b), noSnapshots, "POLYLOG_STORAGE_SEGMENT_BYTES=16MiB") // a join copies the active segment
	var clusters [2]*harness.Cluster
	for i, records := range [2]int{tieredLoad / 4, 10 * tieredLoad / 4} {
		clusters[i] = harness.StartCluster(b, harness.ClusterOptions{Env: env})
		produceLoad(b, clusters[i].Nodes[0], "load", records)
		awaitUploads(b, clusters[i].Nodes[0], records)
		for _, node := range clusters[i].Nodes {
			must(b, harness.Await(time.Hour, "the cleaner", func() error {
				if bytes := admin.Metric(node, "polylog_log_segment_bytes"); bytes > 48<<20 {
					return fmt.Errorf("%s has %v bytes of segments", node.Name, bytes)
				}
				return nil
			}))
		}
	}
	timed := func(start func() error) float64 {
		began := time.Now()
		must(b, start())
		return time.Since(began).Seconds()
	}
	var starts, joins []float64
	for turn := 1; b.Loop(); turn++ {
		var start, join [2]float64
		for i, c := range clusters {
			must(b, c.Nodes[2].Stop())
			start[i] = timed(c.Nodes[2].Start)
			added, err := c.Add(fmt.Sprint("new", turn))
			must(b, err)
			join[i] = timed(added.Start)
		}
		b.Logf("seconds with the short and the long history: start %.2f, join %.2f", start, join)
		starts, joins = append(starts, start[1]/start[0]), append(joins, join[1]/join[0])
	}
	traffic.ReportMedian(b, starts, "times-the-start")
	traffic.ReportMedian(b, joins, "times-the-join")
}
