package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// fetchByName is the last version of the fetch request that names its topics instead of giving
// their ids.
const fetchByName = 12

// FetchAll reads what a topic holds from its first offset to the end that it has when FetchAll is
// called. It sends fetch requests of its own, because a consumer of the client library does not
// tell how far it has read: the last offsets of a partition may have no record any more, and then
// no record says that the partition is read to its end.
func FetchAll(t testing.TB, b *harness.Broker, topic string) []*kgo.Record {
	t.Helper()
	at, end := Bounds(t, b, topic)
	c := Fetcher(t, b)
	defer c.Close()
	var rs []*kgo.Record
	for {
		maps.DeleteFunc(at, func(p int32, o int64) bool { return o >= end[p] })
		if len(at) == 0 {
			return rs
		}
		Await(t, fmt.Sprintf("topic %s to be read on from the offsets %v to %v", topic, at, end), func() error {
			more, err := FetchOn(t.Context(), c, topic, at)
			rs = append(rs, more...)
			return err
		})
	}
}

// Fetcher makes a client for FetchOn, which names topics instead of giving their ids.
func Fetcher(t testing.TB, b *harness.Broker) *kgo.Client {
	t.Helper()
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(kmsg.Fetch.Int16(), fetchByName)
	return Kafka(t, b, kgo.MaxVersions(versions))
}

// FetchOn fetches once from the offset that at has for each partition, and moves the offsets on
// behind what came. It returns an error if none of them moved.
func FetchOn(ctx context.Context, c *kgo.Client, topic string, at map[int32]int64) (rs []*kgo.Record, err error) {
	const most = 16 << 20
	req, of := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopic()
	req.MaxWaitMillis, req.MinBytes, req.MaxBytes, of.Topic = 500, 1, most, topic
	for p, o := range at {
		part := kmsg.NewFetchRequestTopicPartition()
		part.Partition, part.FetchOffset, part.PartitionMaxBytes = p, o, most
		of.Partitions = append(of.Partitions, part)
	}
	req.Topics = append(req.Topics, of)
	ctx, cancel := context.WithTimeout(ctx, Patience)
	defer cancel()
	res, err := req.RequestWith(ctx, c)
	if err == nil {
		err = kerr.ErrorForCode(res.ErrorCode)
	}
	if err != nil {
		return nil, err
	}
	moved := false
	for i := range res.Topics {
		for j := range res.Topics[i].Partitions {
			part := &res.Topics[i].Partitions[j]
			from := at[part.Partition]
			got, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Topic: topic, Partition: part.Partition, Offset: from}, part, kgo.DefaultDecompressor(), nil)
			if errors.Is(got.Err, kerr.OffsetOutOfRange) { // the first records were deleted meanwhile
				got.Err, next = nil, max(from, part.LogStartOffset)
			}
			rs, err = append(rs, got.Records...), errors.Join(err, got.Err)
			at[part.Partition], moved = next, moved || next > from
		}
	}
	if moved {
		return rs, nil // the next fetch meets an error of another partition again
	}
	return rs, errors.Join(errors.New("a fetch brought nothing"), err)
}

// ExpectFetched checks that a Kafka client finds exactly these texts, at the offsets from first on.
func ExpectFetched(t *testing.T, b *harness.Broker, topic string, first int64, want []string) {
	t.Helper()
	rs := FetchAll(t, b, topic)
	if len(rs) != len(want) {
		t.Fatalf("%s has %d records, want %d", topic, len(rs), len(want))
	}
	for i, r := range rs {
		if r.Offset != first+int64(i) || string(r.Value) != want[i] {
			t.Fatalf("%s has %.20q at offset %d, want %.20q at %d", topic, r.Value, r.Offset, want[i], first+int64(i))
		}
	}
}
