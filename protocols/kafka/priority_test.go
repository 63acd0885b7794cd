package kafka

import (
	"testing"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestRepeatedBatchOfSeveralPrioritiesIsStoredOnce(t *testing.T) {
	t.Parallel()
	b := startBroker(t, nil)
	jobs := b.topic("jobs", func(s *topic.Spec) {
		s.Partitions, s.Priorities = 3, &topic.Priorities{Max: 2, Of: []uint8{0, 1, 2}}
	})
	raw := batchOf(t, func(b *record.Builder) {
		b.SetProducer(7, 0, 0)
		b.SetCodec(record.Zstd)
		b.Append(1, nil, []byte("urgent"), []record.RecordHeader{{Key: []byte("x-priority"), Value: []byte("9")}})
	}, "a", "b")
	for range 2 {
		if p := b.dial().produce(jobs, 1, raw); p.ErrorCode != codeNone || p.BaseOffset != -1 {
			t.Fatalf("error %d, offset %d", p.ErrorCode, p.BaseOffset)
		}
	}
	for partition, want := range []int64{2, 0, 1} {
		if n, err := b.opts.Store.Live(jobs.Shards[partition]); n != want {
			t.Errorf("partition %d has %d records, want %d: %v", partition, n, want, err)
		}
	}
}
