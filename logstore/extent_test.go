package logstore

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// withLargeBatches returns a shard with ten batches of two records and 100 kB each.
func withLargeBatches(t *testing.T) (*Store, Shard) {
	s := openMem(t, vfs.NewMem(), func(o *Options) { o.SegmentBytes = 4 << 20 })
	t.Cleanup(func() { mustClose(t, s) })
	sh := newShard(t, s, "large")
	for i := range 10 {
		mustCommit(t, s, AppendBatch(sh, batchOf(1, "small", strings.Repeat(string(rune('a'+i)), 100_000))))
	}
	return s, sh
}

func TestExtentReadsInPiecesWhatReadReturned(t *testing.T) {
	t.Parallel()
	s, sh := withLargeBatches(t)
	want, err := s.Read(sh, 0, 1<<20, nil)
	e := s.Locate(sh, 0, 1<<20, new(Buffer))
	if err != nil || e == nil || e.Next != want.Next {
		t.Fatalf("extent %+v, error %v", e, err)
	}
	defer e.Close()
	mustCommit(t, s, Delete(sh, Range{From: 4, To: 5}))
	if s.Locate(sh, 0, 1<<20, new(Buffer)) != nil {
		t.Error("an extent covers a deleted record")
	}
	var buf Buffer
	for left := want.Batches; len(left) > 0; {
		piece, err := e.Read(&buf)
		if err != nil || len(piece) == 0 || buf.Size() > e.Piece {
			t.Fatalf("%d batches in %d bytes, error %v", len(piece), buf.Size(), err)
		}
		for _, b := range piece {
			if !bytes.Equal(b.Bytes(), left[0].Bytes()) {
				t.Fatalf("the batch at %d differs", left[0].BaseOffset())
			}
			left = left[1:]
		}
	}
}

func TestReadWithoutMemoryIsRefusedAndIsNoDamage(t *testing.T) {
	t.Parallel()
	s, large := withLargeBatches(t)
	// The log must decompress this small batch to take the deleted record out.
	packed, b := newShard(t, s, "packed"), record.NewBuilder()
	b.SetCodec(record.Zstd)
	b.Append(1, nil, make([]byte, 1<<20), nil)
	b.Append(1, nil, nil, nil)
	batch, err := b.Build()
	if err != nil {
		t.Fatal(err)
	}
	mustCommit(t, s, AppendBatch(packed, batch))
	mustCommit(t, s, Delete(packed, Range{From: 1, To: 2}))
	for _, sh := range []Shard{large, packed} {
		memory := budget.New(64 << 20)
		hog, buf := memory.Account(budget.Outgoing, nil), &Buffer{Memory: memory.Reservation(budget.Outgoing, 1)}
		hog.Set(64 << 20)
		if _, err := s.Read(sh, 0, 0, buf); !errors.Is(err, budget.ErrShort) || buf.Size() > budget.Small {
			t.Errorf("shard %d: error %v, %d bytes held", sh, err, buf.Size())
		}
		hog.Set(0)
		if c, err := s.Read(sh, 0, 0, buf); err != nil || len(c.Batches) != 1 {
			t.Errorf("shard %d with room: %d batches, error %v", sh, len(c.Batches), err)
		}
	}
}
