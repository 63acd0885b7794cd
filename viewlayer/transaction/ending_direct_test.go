package transaction

import (
	"errors"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/internal/packtest"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
)

func TestATransactionWithPacksIsCountedAndEndsWithoutTheBucket(t *testing.T) {
	t.Parallel()
	faulty := buckettest.NewFaulty(buckettest.NewMemory())
	f := newFixture(t, logstore.Options{Dir: "log", FS: vfs.NewMem(), SegmentBytes: 1 << 20, Bucket: faulty, RemoteCache: 1})
	packtest.Start(f.store)
	aborts, commits := f.newProducer("aborts"), f.newProducer("commits")
	for _, p := range []*Producer{aborts, commits} {
		f.must(errors.Join(f.write(p, f.events, packtest.Large), f.write(p, f.queue, packtest.Large)))
	}
	faulty.Set(buckettest.Fail)
	packed := logstore.Range{To: f.store.LocalFrom(f.queue.shard())}
	if n, err := partition.CountBlocked(t.Context(), f.store, f.queue.shard(), packed, partition.Whole); n.Open != 2 {
		t.Errorf("the blocked records are %+v: %v", n, err)
	}
	f.must(errors.Join(f.end(aborts, false), f.end(commits, true)))
	faulty.Set(buckettest.None)
	f.expectCommitted(1, 1)
}
