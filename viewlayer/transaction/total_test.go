package transaction

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// shrinkingDisk reports the free space that the test chooses.
type shrinkingDisk struct {
	*vfs.Mem
	free atomic.Int64
}

func (d *shrinkingDisk) Free(string) (int64, error) { return d.free.Load(), nil }

// routeTo routes each batch as one message.
type routeTo Partition

func (r routeTo) RouteBatch(_ context.Context, p *publish.Produced, to *publish.WriteBatch, nowMillis int64) ([]logstore.Condition, error) {
	to.AddRecord(r.Topic, Partition(r).shard(), nowMillis, nil, make([]byte, p.Batch.Len()), nil)
	return nil, nil
}

func TestARoutedCommitPassesTheDiskAlarmAndEndsItsTotal(t *testing.T) {
	t.Parallel()
	disk := &shrinkingDisk{Mem: vfs.NewMem()}
	disk.free.Store(1 << 30)
	f := newFixture(t, logstore.Options{Dir: "log", FS: disk, SegmentBytes: 4 << 20, FreeMin: 100 << 20})
	routed, err := f.opts.Topics.Create(t.Context(), topic.Spec{
		Namespace: "/", Name: "routed", Partitions: 1, Config: map[string]string{topic.ConfigRouteExchange: "amq.fanout"},
	})
	f.must(err)
	p := f.newProducer("a")
	f.must(f.write(p, Partition{Topic: routed}, 1<<20))
	total := f.TotalKey(p.ProducerID)
	_, err = f.store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.Put(total, nil)}})
	f.must(err)
	disk.free.Store(90 << 20)
	seed.Await(t, "the disk alarm", func() bool { return f.store.FreeSpace().Alarm })
	if err := f.write(p, Partition{Topic: routed}, 1); !errors.As(err, new(*logstore.DiskFullError)) {
		t.Fatalf("a batch during the alarm: %v", err)
	}
	a := &publish.Appender{Store: f.store, Router: routeTo(f.queue), Now: f.opts.Now, Reserve: func(int64) func() { return func() {} }}
	_, err = f.End(t.Context(), EndRequest{Producer: *p, Commit: true, Appender: a})
	f.must(err)
	f.expectCommitted(0, 1)
	if _, left := f.store.Get(total); left {
		t.Fatal("the total has outlasted its transaction")
	}
}
