package logstore

import (
	"strconv"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

func TestReadHoldsAboutWhatItsBatchesNeed(t *testing.T) {
	t.Parallel()
	s := openMem(t, vfs.NewMem())
	defer mustClose(t, s)
	other, between := newShard(t, s, "other"), strings.Repeat("x", gapBytes/2)
	for _, n := range []int{1, 2, 200} {
		sh := newShard(t, s, strconv.Itoa(n))
		for range n {
			mustCommit(t, s, AppendBatch(sh, batchOf(0, "x")), AppendBatch(other, batchOf(0, between)))
		}
		var buf Buffer
		chunk, err := s.Read(sh, 0, 1<<20, &buf)
		if err != nil || len(chunk.Batches) != n {
			t.Fatalf("read %d of %d batches: %v", len(chunk.Batches), n, err)
		}
		if need := n * chunk.Batches[0].Len(); buf.Size() > 4*need {
			t.Errorf("%d batches of %d bytes together hold %d bytes", n, need, buf.Size())
		}
	}
}
