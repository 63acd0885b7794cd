package logstore

import (
	"errors"
	"fmt"
	"testing"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

func TestAFullDiskIsOverWithoutAPublisher(t *testing.T) {
	t.Parallel()
	for _, deletes := range []bool{false, true} { // deletions take the reserve
		mem := vfs.NewMem()
		s := openMem(t, mem)
		sh := newShard(t, s, "q")
		mem.SetCapacity(24 * minSegmentBytes)
		message := func() Txn { return Txn{Do: []Op{AppendBatch(sh, batchOf(1, fmt.Sprintf("%01000d", 0)))}} }
		var err error
		for err == nil {
			_, err = s.Commit(t.Context(), message())
		}
		if !errors.As(err, new(*DiskFullError)) || !s.Stats().DiskFull {
			t.Fatalf("the disk is not full: %v", err)
		}
		for at := int64(0); deletes; at += 2 {
			if _, err := s.Commit(t.Context(), Txn{Do: []Op{Delete(sh, Range{From: at % 20, To: at%20 + 1})}}); err != nil {
				t.Fatal(err)
			}
			if _, err := mem.Stat(s.dir + "/" + reserveName); err != nil {
				break
			}
		}
		mem.SetCapacity(100 * minSegmentBytes)
		await(t, func() bool { return !s.Stats().DiskFull })
		if _, err := s.Commit(t.Context(), message()); err != nil {
			t.Errorf("the first message after the full disk: %v", err)
		}
		mustClose(t, s)
	}
}
