package logstore

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

// interleaved makes two shards whose batches alternate in the file, so that each read of 1 MiB
// takes several blocks. The values of a shard repeat its letter.
func interleaved(t *testing.T) (s *Store, a, b Shard) {
	s = openMem(t, vfs.NewMem(), func(o *Options) { o.SegmentBytes, o.CheckpointBytes = 4<<20, 64<<20 })
	t.Cleanup(func() { mustClose(t, s) })
	a, b = newShard(t, s, "a"), newShard(t, s, "b")
	for range 50 {
		mustCommit(t, s, AppendBatch(a, batchOf(0, strings.Repeat("a", 20_000))), AppendBatch(b, batchOf(0, strings.Repeat("b", 20_000))))
	}
	return s, a, b
}

func TestBorrowedMemoryStaysUntilItIsReleased(t *testing.T) {
	t.Parallel()
	s, a, b := interleaved(t)
	kept, other := Buffer{Borrow: true}, Buffer{Borrow: true}
	read := func(sh Shard, max int, buf *Buffer) Chunk {
		chunk, err := s.Read(sh, 0, max, buf)
		if err != nil || len(chunk.Batches) == 0 {
			t.Fatalf("read %d batches: %v", len(chunk.Batches), err)
		}
		return chunk
	}
	for range 3 {
		chunk := read(a, 1<<20, &kept)
		read(b, 1<<20, &other)
		for i, batch := range chunk.Batches {
			if batch.VerifyCRC() != nil || !bytes.Contains(batch.Bytes(), []byte("aaaaaaaa")) {
				t.Fatalf("another read has overwritten batch %d", i)
			}
		}
		kept.Release()
		kept.Release()
		read(b, 1<<20, &other)
	}
	if size := read(b, 1, &other).Batches[0].Len(); other.Size() > size+size/4 {
		t.Errorf("after a large read, %d bytes hold %d", size, other.Size())
	}
}

// In a bubble no time passes during the reads, so the cleaner's periodic work is not counted.
func TestBorrowingReadsAllocateNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, a, _ := interleaved(t)
		synctest.Wait()
		buf := Buffer{Borrow: true}
		allocs := testing.AllocsPerRun(100, func() {
			if chunk, err := s.Read(a, 0, 1<<20, &buf); err != nil || len(chunk.Batches) != 50 {
				t.Fatalf("read %d batches: %v", len(chunk.Batches), err)
			}
			buf.Release()
		})
		if allocs > 0 && !raceEnabled { // the race detector makes pools lose blocks
			t.Errorf("a read allocates %v times", allocs)
		}
	})
}
