package epoch

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// The ends of so many partitions exceed the reserve of a full disk.
func TestWithoutRoomTheEpochBeginsAtTheNextStart(t *testing.T) {
	t.Parallel()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, disk := t.Context(), vfs.NewMem()
	store, err := logstore.Open(logstore.Options{Dir: "log", FS: disk, Sync: logstore.SyncOS, SegmentBytes: 64 << 10})
	must(nil, err)
	defer store.Close()
	topics := topic.Open(topic.Options{Store: store, Now: time.Now, NewID: func() topic.ID { return topic.ID{1} }})
	wide, err := topics.Create(ctx, topic.Spec{Namespace: "/", Name: "wide", Partitions: topic.PartitionsMax, AckPolicy: topic.Retain})
	must(nil, err)
	builder := record.NewBuilder()
	builder.Append(1, nil, nil, nil)
	batch, err := builder.Build()
	must(nil, err)
	for shards := range slices.Chunk(wide.Shards, 100) {
		var txn logstore.Txn
		for _, sh := range shards {
			txn.Do = append(txn.Do, logstore.AppendBatch(sh, batch))
		}
		must(store.Commit(ctx, txn))
	}
	must(Open(ctx, store, topics, true)) // and is never closed

	disk.SetCapacity(1)
	e, err := Open(ctx, store, topics, true)
	if !errors.As(err, new(*logstore.DiskFullError)) || e.Current() != 0 || e.Close(ctx) != nil {
		t.Fatalf("epoch %d, %v", e.Current(), err)
	}
	disk.SetCapacity(1 << 30)
	for deadline := time.Now().Add(time.Minute); err != nil && time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		e, err = Open(ctx, store, topics, true)
	}
	must(nil, err)
	for _, sh := range wide.Shards {
		if h := e.Of(sh); h.At(0) != 0 || h.At(1) != 1 {
			t.Fatalf("the history is %+v", h)
		}
	}
}
