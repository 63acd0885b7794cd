package pieces

import (
	"slices"
	"strings"
	"testing"
)

func TestAGrowingFileIsUploadedAFewTimesAndHasFewPieces(t *testing.T) {
	for step, copiesMax := range map[int64]float64{1500: 3.2, 100 << 10: 2, 50 << 20: 1.1} {
		var all []Piece
		var size, uploaded int64
		for size < max(2*Size, 20*step) {
			size += step
			all = Plan(all, size, true)
			for i, p := range all {
				if p.Digest == "" {
					all[i].Digest, uploaded = strings.Repeat("a", 64), uploaded+p.Length
				}
			}
			if End(all) != size || len(all) > int(size/Size)+smallMax {
				t.Fatalf("%d pieces have %d of %d bytes", len(all), End(all), size)
			}
		}
		if f := NewFile("a", all); !f.IsValid() || !slices.Equal(f.Split(), all) {
			t.Errorf("the list %+v does not describe %+v", f, all)
		}
		if copies := float64(uploaded) / float64(size); copies > copiesMax {
			t.Errorf("with steps of %d bytes, each byte is uploaded %.2f times", step, copies)
		}
		if f := NewFile("a", Plan(all, size, false)); f.Lengths != nil {
			t.Errorf("a list for older releases has the lengths %v", f.Lengths)
		}
	}
}

func TestMalformedFilesAreInvalid(t *testing.T) {
	sum := Digest(nil)
	for _, f := range []File{
		{},
		{Size: Size + 1, Pieces: []string{sum}},
		{Size: 2, Pieces: []string{sum, sum}},
		{Size: 2, Pieces: []string{sum, sum}, Lengths: []int64{1}},
		{Size: 2, Pieces: []string{sum, sum}, Lengths: []int64{3, -1}},
		{Size: Size + 1, Pieces: []string{sum}, Lengths: []int64{Size + 1}},
		{Size: 1, Pieces: []string{"a/" + sum[2:]}},
	} {
		if f.IsValid() {
			t.Errorf("%+v is valid", f)
		}
	}
}
