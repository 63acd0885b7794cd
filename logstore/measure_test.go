package logstore

import (
	"slices"
	"strings"
	"testing"
)

func TestDeadBytesComeBackWhileMostRecordsLive(t *testing.T) {
	t.Parallel()
	const rounds, largeBytes = 60, 16 << 10
	large := strings.Repeat("x", largeBytes)
	record := func(busy Shard) Op { return AppendBatch(busy, batchOf(1, large)) }
	for name, c := range map[string]struct {
		keepers  int // shards that share the small records
		garbage  func(busy Shard) Op
		restarts bool // before the deletion, so that the books have counted everything as live
	}{
		"large records":                    {1, record, false},
		"large records that die later":     {1, record, true},
		"large records beside shared ones": {5, record, true},
		"keys":                             {1, func(Shard) Op { return Put("key", []byte(large)) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFanout(t, 1+c.keepers)
			busy, keepers := f.shards[0], f.shards[1:]
			for range rounds {
				f.commit(c.garbage(busy))
				for range 3 {
					f.commit(sharedBy(batchOf(1, "small"), keepers...)...)
				}
			}
			if c.restarts {
				f.verify()
				f.clean()
			}
			f.commit(DropShard(busy))
			f.shards = keepers
			f.clean()
			if r := f.verify(); r.SegmentBytes > rounds*largeBytes/4 {
				t.Errorf("%d small records take %d bytes", 3*rounds, r.SegmentBytes)
			}
		})
	}
}

// A rewrite leaves batches that span more offsets than they have records, and so weigh too little.
func TestThinnedBatchesAreNotCopiedForEachDeletion(t *testing.T) {
	t.Parallel()
	f := newFanout(t, 1)
	for range 3 {
		f.commit(AppendBatch(1, batchOf(1, slices.Repeat([]string{strings.Repeat("x", 1000)}, 20)...)))
	}
	f.commit(Delete(1, Range{0, 15}, Range{21, 35}, Range{41, 55}))
	f.verify()
	f.clean()
	if st := f.s.Stats(); st.LiveBytes < 17_000 || st.LiveBytes > 25_000 {
		t.Fatalf("18 records of 1,000 bytes count as %d", st.LiveBytes)
	}
	before := f.s.Stats().CopiedBytes
	f.commit(Delete(1, Range{15, 16}))
	f.clean()
	if copied := f.s.Stats().CopiedBytes - before; copied > 0 {
		t.Errorf("%d bytes were copied for one deleted record", copied)
	}
}
