package logstore

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

func TestMomentIgnoresLaterTransactions(t *testing.T) {
	t.Parallel()
	s := openMem(t, vfs.NewMem())
	defer mustClose(t, s)
	sh := newShard(t, s, "shard")
	mustCommit(t, s, AppendBatch(sh, batchOf(1, "a", "b", "c")), Put("key", []byte("then")))
	relaxed := Txn{Do: []Op{Delete(sh, Range{From: 1, To: 2}), AppendBatch(sh, batchOf(1, "d"))}, Wait: Relaxed}
	if _, err := s.Commit(t.Context(), relaxed); err != nil {
		t.Fatal(err)
	}
	m := s.Moment()
	mustCommit(t, s, TrimBefore(sh, 4), AppendBatch(sh, batchOf(1, "e")), Put("key", []byte("now")))
	var got []string
	err := m.Each(t.Context(), sh, func(r record.Record) error {
		got = append(got, string(r.Value))
		return nil
	})
	if value, _ := m.Get("key"); err != nil || string(value) != "then" || !slices.Equal(got, []string{"a", "c", "d"}) {
		t.Errorf("the moment has %q and %q: %v", value, got, err)
	}
	chunk, err := s.ReadWithDeleted(sh, 0, 1<<20, &Buffer{})
	if err != nil || chunk.Next != 5 || chunk.Batches[0].Count() != 3 {
		t.Errorf("with the deleted records: %+v, %v", chunk, err)
	}
}

func TestMomentReportsRecordsThatWereCleaned(t *testing.T) {
	t.Parallel()
	s := openMem(t, vfs.NewMem())
	defer mustClose(t, s)
	sh := newShard(t, s, "shard")
	const n = 1000
	fill(t, s, sh, n, 10)
	m := s.Moment()
	mustCommit(t, s, TrimBefore(sh, n))
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		seen := 0
		err := m.Each(t.Context(), sh, func(record.Record) error { seen++; return nil })
		if errors.Is(err, ErrCleaned) {
			return
		}
		if err != nil || seen != n {
			t.Fatalf("%d of %d records: %v", seen, n, err)
		}
	}
	t.Fatal("the records were never cleaned")
}
