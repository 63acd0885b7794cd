package bitmap

import (
	"bytes"
	"testing"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/polylog-broker/polylog/logstore/seed"
)

// Earlier releases read and write checkpoints with the library.
func TestEncodingAgreesWithTheRoaringLibrary(t *testing.T) {
	t.Parallel()
	r := seed.Rand(t)
	var e Encoder
	for range 100 {
		want, at := roaring64.New(), []int64{0, 1<<32 - 1000, 1 << 61}[r.IntN(3)]
		for range 1 + r.IntN(4) {
			shape := []struct{ runs, length, gap int64 }{{9000, 2, 4}, {99, 1, 999}, {99, 999, 3}, {3, 1 << 20, 1 << 33}}[r.IntN(4)]
			for range 1 + r.Int64N(shape.runs) {
				to := at + 1 + r.Int64N(shape.length)
				e.Add(at, to)
				if to-at > 2 {
					want.AddRange(uint64(at), uint64(to))
				} else {
					want.AddMany([]uint64{uint64(at), uint64(to - 1)})
				}
				at = to + r.Int64N(shape.gap)
			}
		}
		ours, got := bytes.Clone(e.Finish()), roaring64.New()
		if err := got.UnmarshalBinary(ours); err != nil || !got.Equals(want) {
			t.Fatalf("the library reads %d numbers, want %d: %v", got.GetCardinality(), want.GetCardinality(), err)
		}
		if again, _ := got.ToBytes(); !bytes.Equal(again, ours) {
			t.Fatal("the library writes the same containers differently")
		}
		theirs, _ := want.ToBytes()
		for _, b := range [][]byte{ours, theirs} {
			err := Decode(b, func(first, last uint64) { e.Add(int64(first), int64(last)+1) })
			if err != nil || !bytes.Equal(e.Finish(), ours) {
				t.Fatalf("decoding gives another set: %v", err)
			}
		}
	}
}
