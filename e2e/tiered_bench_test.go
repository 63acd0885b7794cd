package e2e

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// These benchmarks report medians of ratios whose two sides take turns. They use the first S3 server
// that E2E_S3 names, which shares the machine with the broker and the clients.

// tieredLoad is the records of 1 KiB that one turn writes or reads.
const tieredLoad = 256 << 10

func benchS3(b *testing.B) *harness.S3Server {
	if len(harness.S3Servers()) == 0 {
		b.Fatal("run scripts/buckets.sh, and name a server in E2E_S3")
	}
	return harness.StartS3(b, harness.S3Servers()[0])
}

// tieredEnv moves everything at once, and takes no snapshots.
func tieredEnv(s3 *harness.S3Server, more ...string) []string {
	env := []string{"POLYLOG_TIER_DEFAULT=true", "POLYLOG_TIER_LOCAL_TIME=0s", "POLYLOG_TIER_SNAPSHOT_INTERVAL=0"}
	return slices.Concat(s3.Env(), env, more)
}

func reportMedian(b *testing.B, all []float64, unit string) {
	slices.Sort(all)
	b.ReportMetric(all[len(all)/2], unit)
}

// produceLoad stores so many records of 1 KiB in the topic "load", and returns how long that took.
func produceLoad(b *testing.B, broker *harness.Broker, records int) time.Duration {
	c := kafkaClient(b, broker, kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.AllowAutoTopicCreation())
	defer c.Close()
	value := make([]byte, 1024)
	produce(b, c, &kgo.Record{Topic: "load", Value: value})
	began := time.Now()
	for range records - 1 {
		c.Produce(b.Context(), &kgo.Record{Topic: "load", Value: value}, func(_ *kgo.Record, err error) {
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
		if bytes := diskMetric(broker, "polylog_tier_bytes"); int(bytes) < records<<10-4<<20 {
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
	const records = 4 * tieredLoad
	var ratios []float64
	for turn := 1; b.Loop(); turn++ {
		without, with := produceLoad(b, plain, records), produceLoad(b, tiered, records)
		b.Logf("%v without a bucket and %v with it, where %.0f MiB are uploaded in all", without, with, diskMetric(tiered, "polylog_tier_bytes")/(1<<20))
		ratios = append(ratios, without.Seconds()/with.Seconds())
		awaitUploads(b, tiered, turn*records)
	}
	reportMedian(b, ratios, "of-the-rate")
}

// BenchmarkTieredRead compares the rate at which one consumer reads remote records with that of
// downloading their objects one after another.
func BenchmarkTieredRead(b *testing.B) {
	s3 := benchS3(b)
	broker := harness.Start(b, harness.Options{Alone: true, Env: tieredEnv(s3, "POLYLOG_LIMITS_MEMORY=512MiB")})
	const records = 2 * tieredLoad
	produceLoad(b, broker, records)
	awaitUploads(b, broker, records)
	direct, err := minio.New(strings.TrimPrefix(s3.Endpoint, "http://"), &minio.Options{
		Creds: credentials.NewStaticV4(harness.S3AccessKey, harness.S3SecretKey, ""), Region: harness.S3Region,
	})
	must(b, err)
	var ratios []float64
	for b.Loop() {
		must(b, broker.Restart()) // empties the cache
		plain, consumed := downloadAll(b, direct), consumeLoad(b, broker, records)
		usage, err := broker.Usage()
		must(b, err)
		b.Logf("downloading takes %v and consuming %v; the broker has used %+v", plain, consumed, usage)
		ratios = append(ratios, plain.Seconds()/consumed.Seconds())
	}
	reportMedian(b, ratios, "of-a-download")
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

func consumeLoad(b *testing.B, broker *harness.Broker, records int) time.Duration {
	began := time.Now()
	c := kafkaClient(b, broker, kgo.ConsumeTopics("load"))
	defer c.Close()
	for records > 0 {
		ctx, cancel := context.WithTimeout(b.Context(), patience)
		fetches := c.PollFetches(ctx)
		cancel()
		must(b, fetches.Err())
		records -= fetches.NumRecords()
	}
	return time.Since(began)
}

// BenchmarkTieredHistory compares how long a node takes to start, and a new one to join, in two
// clusters of which one has ten times the remote history of the other.
func BenchmarkTieredHistory(b *testing.B) {
	env := tieredEnv(benchS3(b), "POLYLOG_STORAGE_SEGMENT_BYTES=16MiB") // a join copies the active segment
	var clusters [2]*harness.Cluster
	for i, records := range [2]int{tieredLoad, 10 * tieredLoad} {
		clusters[i] = harness.StartCluster(b, harness.ClusterOptions{Env: env})
		produceLoad(b, clusters[i].Nodes[0], records)
		awaitUploads(b, clusters[i].Nodes[0], records)
		for _, node := range clusters[i].Nodes {
			must(b, harness.Await(time.Hour, "the cleaner", func() error {
				if bytes := diskMetric(node, "polylog_log_segment_bytes"); bytes > 48<<20 {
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
	reportMedian(b, starts, "times-the-start")
	reportMedian(b, joins, "times-the-join")
}
