package epoch

import (
	"errors"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestAnInterruptedGapIsCompletedAndCountsAsNoMessages(t *testing.T) {
	t.Parallel()
	const gap = 1 << 24
	store, err := logstore.Open(logstore.Options{Dir: "log", FS: vfs.NewMem(), SegmentBytes: 64 << 10})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	ctx, topics := t.Context(), topic.Open(topic.Options{Store: store, Now: time.Now, NewID: func() topic.ID { return topic.ID{1} }})
	events, err := topics.Create(ctx, topic.Spec{Namespace: "/", Name: "events", Partitions: 300, AckPolicy: topic.Retain})
	if err == nil {
		err = errors.Join(SkipOffsets(ctx, topics, gap), partition.BeginGaps(ctx, store, events.Shards, gap), SkipOffsets(ctx, topics, 0), store.Sync(ctx))
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, sh := range events.Shards {
		live, _ := store.Live(sh)
		found, _ := GapAt(store, sh, 2*gap)
		if missed := partition.Removed(store, sh, 0, 2*gap); live != 0 || missed != 0 || found != (logstore.Range{To: 2 * gap}) {
			t.Fatalf("the gap %v has %d records and %d removed messages", found, live, missed)
		}
	}
}
