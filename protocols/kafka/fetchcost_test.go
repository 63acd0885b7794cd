package kafka

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/protocols/kafka/wire"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestAWaitingFetchReadsItsRecordsOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var read atomic.Int64
		b := &broker{t: t, disk: vfs.NewFault(vfs.NewMem(), func(op vfs.Op) error {
			if op.Kind == vfs.OpRead {
				read.Add(op.Size)
			}
			return nil
		})}
		b.prepare(nil)
		b.server = New(b.opts)
		tp := b.topic("example", func(s *topic.Spec) { s.Partitions = 2 })
		r, w := b.dial(), b.dial()
		const batches = 40
		batch := batchOf(t, nil, strings.Repeat("x", 10_000))
		// The first fetch ends at its minimum size, and the second at the end of its wait.
		for round, minBytes := range []int{batches * len(batch), 2 * batches * len(batch)} {
			req := fetchRequest(12, tp, int64(round*batches/2))
			second := req.Topics[0].Partitions[0]
			second.Partition = 1
			req.Topics[0].Partitions = append(req.Topics[0].Partitions, second)
			req.MinBytes, req.MaxWaitMillis = int32(minBytes), 10_000
			read.Store(0)
			corr := r.send(req)
			for i := range int32(batches) {
				time.Sleep(2 * rereadPauseMost)
				w.produce(tp, i%2, batch)
			}
			got := 0
			for _, p := range r.receive(req, corr).(*kmsg.FetchResponse).Topics[0].Partitions {
				got += len(p.RecordBatches)
			}
			if got != batches*len(batch) || read.Load() > int64(got)*11/10 {
				t.Errorf("a minimum of %d bytes: %d of %d are returned, and %d read", minBytes, got, batches*len(batch), read.Load())
			}
		}
	})
}

func TestSpareFetchListsAreEmptyAndAboutAsLargeAsRequested(t *testing.T) {
	for _, n := range []int{5000, 5000, 1, 4100, 8000, 0, 3, 2} {
		l := takeLists(n)
		if len(l.targets)+len(l.results)+len(l.topics)+len(l.partitions) > 0 || cap(l.targets) > 2*n {
			t.Fatalf("the lists for %d partitions have %d results, and room for %d", n, len(l.results), cap(l.targets))
		}
		if slices.ContainsFunc(l.results[:cap(l.results)], func(r fetchResult) bool { return r.records != nil }) {
			t.Fatalf("the lists for %d partitions keep an earlier fetch's records alive", n)
		}
		for range n {
			l.targets, l.results = append(l.targets, fetchTarget{}), append(l.results, fetchResult{records: [][]byte{{1}}})
			l.topics, l.partitions = append(l.topics, wire.FetchTopic{}), append(l.partitions, wire.FetchPartition{})
		}
		l.giveBack()
	}
}
