package logstore

import (
	"encoding/binary"
	"runtime"
	"testing"
	"time"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/polylog-broker/polylog/logstore/internal/machine"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// BenchmarkAgeCheckpoint writes and reads the checkpoint of one shard with 200 live records.
func BenchmarkAgeCheckpoint(b *testing.B) {
	for name, step := range map[string]int64{"young": 1, "old": 10e9 / 200} {
		b.Run(name, func(b *testing.B) {
			st := newState()
			st.CreateShard(1, "shard")
			st.Shards.Own(1).Next = 200 * step
			for i := range int64(200) {
				st.Delete(1, []Range{{From: i*step + 1, To: (i + 1) * step}}, new(machine.Outcome))
			}
			f := memFile(b)
			for b.Loop() {
				size, err := writeCheckpoint(f, st)
				if err == nil {
					_, err = readCheckpoint(f, size)
				}
				if err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkAgeLongestConfirm reports another shard's longest commit while 10 million records are
// compacted to every second one, then trimmed by half, and then dropped.
func BenchmarkAgeLongestConfirm(b *testing.B) {
	const records, perBatch = 10_000_000, 10_000
	for b.Loop() {
		s := openMem(b, vfs.OS, func(o *Options) { *o = Options{Dir: b.TempDir()} })
		old, other := newShard(b, s, "old"), newShard(b, s, "other")
		for from := uint32(0); from < records; from += perBatch {
			builder := record.NewBuilder()
			for o := from; o < from+perBatch; o++ {
				builder.Append(1, binary.BigEndian.AppendUint32(nil, o/2), []byte("v"), nil)
			}
			batch, err := builder.Build()
			if err != nil {
				b.Fatal(err)
			}
			mustCommit(b, s, AppendBatch(old, batch))
		}
		during := func(name string, work func() error) {
			done := make(chan error, 1)
			go func() {
				err := work()
				time.Sleep(time.Second) // the cleaner's work counts too
				done <- err
			}()
			var longest time.Duration
			for ; len(done) == 0; time.Sleep(time.Millisecond) {
				began := time.Now()
				mustCommit(b, s, AppendBatch(other, batchOf(1, "order")))
				longest = max(longest, time.Since(began))
			}
			if err := <-done; err != nil {
				b.Fatal(err)
			}
			b.ReportMetric(longest.Seconds()*1000, name+"-ms")
		}
		during("usual", func() error { return nil })
		during("compact", func() error {
			_, err := s.CompactKeys(b.Context(), old, Compaction{})
			return err
		})
		during("trim", func() error {
			_, err := s.Retain(b.Context(), old, Retention{Below: records / 2, MaxBytes: 1 << 40})
			return err
		})
		during("drop", func() error {
			_, err := s.Commit(b.Context(), Txn{Do: []Op{DropShard(old)}})
			return err
		})
		mustClose(b, s)
	}
}

// BenchmarkAgeMemory compares the memory for every second of 10 million offsets with that of a
// Roaring bitmap.
func BenchmarkAgeMemory(b *testing.B) {
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // the second cycle empties the pools
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc)
	}
	growth := func(add func(o int64)) float64 {
		before := heap()
		for o := int64(1); o < 10_000_000; o += 2 {
			add(o)
		}
		return heap() - before
	}
	for b.Loop() {
		set, bitmap := machine.NewOffsetSet(), roaring64.New()
		ours := growth(func(o int64) { set.Add(Range{From: o, To: o + 1}) })
		b.ReportMetric(ours/growth(func(o int64) { bitmap.Add(uint64(o)) }), "set/roaring")
		runtime.KeepAlive([]any{set, bitmap})
	}
}
