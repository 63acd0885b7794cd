package client

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// Kafka connects for as long as the test lasts.
func Kafka(t testing.TB, b *harness.Broker, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	c, err := NewKafka(b, opts...)
	Must(t, err)
	t.Cleanup(c.Close)
	return c
}

// NewKafka makes a client. Of a node of a cluster it speaks with this node only, whatever it
// is told of others: every node has everything.
func NewKafka(b *harness.Broker, opts ...kgo.Opt) (*kgo.Client, error) {
	if b.Cluster != "" && len(b.All()) == 1 {
		opts = append([]kgo.Opt{kgo.Dialer(func(ctx context.Context, network, _ string) (net.Conn, error) {
			return (&net.Dialer{Timeout: Patience}).DialContext(ctx, network, b.Kafka)
		})}, opts...)
	}
	again := func(int) time.Duration { return 20 * time.Millisecond }
	return kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(b.Kafka), kgo.RetryBackoffFn(again), kgo.MetadataMinAge(50 * time.Millisecond), kgo.FetchMaxWait(500 * time.Millisecond),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.AlwaysRetryEOF(), // brokers are killed
		kgo.RequestRetries(math.MaxInt32), kgo.RetryTimeout(Patience), // the time decides, because 20 tries are over at once
	}, opts...)...)
}

// ClusterKafka makes a client that, unlike Kafka, finds coordinators on other nodes.
func ClusterKafka(t *testing.T, b *harness.Broker, opts ...kgo.Opt) *kgo.Client {
	return Kafka(t, b, append(opts, kgo.Dialer((&net.Dialer{Timeout: Patience}).DialContext))...)
}

// UncompressedKafka makes a client whose records take their full size in the log.
func UncompressedKafka(t *testing.T, b *harness.Broker) *kgo.Client {
	return Kafka(t, b, kgo.ProducerBatchCompression(kgo.NoCompression()))
}

// CreateTopic creates a topic as Kafka's clients do.
func CreateTopic(t testing.TB, b *harness.Broker, name string, partitions int32) {
	t.Helper()
	res, err := kadm.NewClient(Kafka(t, b)).CreateTopic(t.Context(), partitions, 1, nil, name)
	Must(t, errors.Join(err, res.Err))
}

// Record returns a record without a key.
func Record(topic string, partition int32, value string) *kgo.Record {
	return &kgo.Record{Topic: topic, Partition: partition, Value: []byte(value)}
}

// Produce produces records and waits until all are stored.
func Produce(t testing.TB, c *kgo.Client, rs ...*kgo.Record) {
	t.Helper()
	Must(t, c.ProduceSync(t.Context(), rs...).FirstErr())
}

// ProduceLarge produces a record of 600 KB to each partition of a topic. It returns the beginnings
// of the values.
func ProduceLarge(t *testing.T, c *kgo.Client, topic string, partitions int32, round int) (heads []string) {
	var records []*kgo.Record
	for p := range partitions {
		heads = append(heads, fmt.Sprintf("%d/%d", p, round))
		records = append(records, &kgo.Record{Topic: topic, Partition: p, Value: []byte(heads[p] + strings.Repeat(" ", 600_000))})
	}
	Produce(t, c, records...)
	return heads
}

// Bounds returns the first and the next offset of each partition of a topic.
func Bounds(t testing.TB, b *harness.Broker, topic string) (first, next map[int32]int64) {
	t.Helper()
	first, next, err := tryBounds(t.Context(), Kafka(t, b), topic)
	Must(t, err)
	return first, next
}

func tryBounds(ctx context.Context, c *kgo.Client, topic string) (first, next map[int32]int64, err error) {
	adm := kadm.NewClient(c)
	starts, err := adm.ListStartOffsets(ctx, topic)
	if err = errors.Join(err, starts.Error()); err != nil {
		return nil, nil, err
	}
	ends, err := adm.ListEndOffsets(ctx, topic)
	if err = errors.Join(err, ends.Error()); err != nil {
		return nil, nil, err
	}
	first, next = map[int32]int64{}, map[int32]int64{}
	starts.Each(func(o kadm.ListedOffset) { first[o.Partition] = o.Offset })
	ends.Each(func(o kadm.ListedOffset) { next[o.Partition] = o.Offset })
	return first, next, nil
}

// AwaitAppended waits until a topic's first partition has had at least n records.
func AwaitAppended(t *testing.T, b *harness.Broker, topic string, n int64) {
	t.Helper()
	c := Kafka(t, b)
	Await(t, fmt.Sprint(n, " records in ", topic), func() error {
		if _, next, err := tryBounds(t.Context(), c, topic); err != nil || next[0] < n {
			return errors.Join(err, fmt.Errorf("there are %d", next[0]))
		}
		return nil
	})
	Must(t, b.Settle())
}

// AwaitRemote waits until all records of the topics are in the bucket.
func AwaitRemote(t *testing.T, b *harness.Broker, topics ...string) {
	t.Helper()
	client := Kafka(t, b)
	defer client.Close()
	for _, topic := range topics {
		_, next := Bounds(t, b, topic)
		Await(t, "topic "+topic+" to move to the bucket", func() error {
			local, err := kadm.NewClient(client).ListLocalLogStartOffsets(t.Context(), topic)
			err = errors.Join(err, local.Error())
			for part, end := range next {
				if o, _ := local.Lookup(topic, part); err == nil && o.Offset < end {
					err = fmt.Errorf("partition %d is local from offset %d to %d", part, o.Offset, end)
				}
			}
			return err
		})
	}
}
