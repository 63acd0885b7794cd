package logstore

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

const eraseDeadline = 10 * time.Second

func erasing(o *Options) { o.EraseAfter, o.spareRetention = eraseDeadline, time.Hour }

// isOnDisk reports whether any file of the log contains the text.
func isOnDisk(t *testing.T, fs vfs.FS, text string) bool {
	t.Helper()
	synctest.Wait()
	names, err := fs.List("d")
	if err != nil {
		t.Fatal(err)
	}
	return slices.ContainsFunc(names, func(name string) bool {
		f, err := fs.Open("d/" + name)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		size, _ := f.Size()
		content := make([]byte, size)
		f.ReadAt(content, 0)
		return bytes.Contains(content, []byte(text))
	})
}

func TestDeletedDataLeavesTheDiskByTheDeadline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, m := seed.Rand(t), vfs.NewMem()
		s := openMem(t, m, erasing)
		defer func() { mustClose(t, s) }()
		a, b, bulk := newShard(t, s, "a"), newShard(t, s, "b"), newShard(t, s, "bulk")
		const records = 20
		var texts []string
		for i := range records {
			texts = append(texts, fmt.Sprintf("<record %d>", i))
		}
		shared := batchOf(1, texts...)
		mustCommit(t, s, AppendBatch(a, shared), ShareBatch(b, shared))
		for round, i := range r.Perm(records)[:6] {
			one := Range{From: int64(i), To: int64(i) + 1}
			dropped := newShard(t, s, fmt.Sprint("dropped", round))
			mustCommit(t, s, Delete(a, one), Put("key", []byte("<value>")), AppendBatch(dropped, batchOf(1, "<topic>")))
			fill(t, s, bulk, r.IntN(100), 1)
			time.Sleep(time.Duration(r.Int64N(int64(eraseDeadline))))
			if !isOnDisk(t, m, texts[i]) {
				t.Fatalf("%s was erased while a shard had it", texts[i])
			}
			mustCommit(t, s, Delete(b, one), Remove("key"), DropShard(dropped))
			if round%3 == 2 {
				mustClose(t, s)
				s = openMem(t, m, erasing)
			}
			time.Sleep(eraseDeadline)
			for _, text := range []string{texts[i], "<value>", "<topic>"} {
				if isOnDisk(t, m, text) {
					t.Fatalf("round %d: %s is still on the disk", round, text)
				}
			}
			first, _, _ := s.Bounds(b)
			if left, err := values(t, s, b, first, 1<<20), s.ErasureOverdue(); len(left) != records-round-1 || err != nil {
				t.Fatalf("round %d: %d records are left; overdue: %v", round, len(left), err)
			}
		}
		mustClose(t, s)
		s = openMem(t, m, erasing)
		time.Sleep(3 * eraseDeadline)
		if n, err := s.Stats().RewrittenSegments, s.ErasureOverdue(); n != 0 || err != nil {
			t.Errorf("without deletions, %d segments were rewritten; overdue: %v", n, err)
		}
	})
}

// Ordinary cleaning keeps a batch whole if it has lost only a few records.
func TestErasureCoversFilesThatWereRewrittenWithoutIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := vfs.NewMem()
		s := openMem(t, m)
		sh, bulk := newShard(t, s, "q"), newShard(t, s, "bulk")
		mustCommit(t, s, AppendBatch(sh, batchOf(1, "<secret>", "b", "c", "d", "e", "f", "g", "h")))
		fill(t, s, bulk, 200, 1)
		mustCommit(t, s, TrimBefore(sh, 1), DropShard(bulk))
		time.Sleep(eraseDeadline)
		if s.Stats().RewrittenSegments == 0 || !isOnDisk(t, m, "<secret>") {
			t.Error("the test needs a rewritten segment with the deleted record")
		}
		mustClose(t, s)
		s = openMem(t, m, erasing)
		defer mustClose(t, s)
		time.Sleep(eraseDeadline)
		if isOnDisk(t, m, "<secret>") {
			t.Error("the record is still on the disk")
		}
	})
}

func TestAMissedErasureIsReportedAndMadeUp(t *testing.T) {
	t.Parallel()
	for _, blocker := range []string{"rewrite", "removed", "checkpoints", "snapshot"} {
		synctest.Test(t, func(t *testing.T) {
			var isBroken atomic.Bool
			m := vfs.NewMem()
			s := openMem(t, vfs.NewFault(m, func(op vfs.Op) error {
				fails := map[string]bool{
					"rewrite":     op.Kind == vfs.OpCreate && strings.HasSuffix(op.Name, segmentSuffix+tmpSuffix),
					"removed":     op.Kind == vfs.OpRemove && isSegment(op),
					"checkpoints": op.Kind == vfs.OpCreate && strings.Contains(op.Name, ".ckpt"),
				}
				if isBroken.Load() && fails[blocker] {
					return syscall.EIO
				}
				return nil
			}), erasing)
			defer mustClose(t, s)
			synctest.Wait()
			sh := newShard(t, s, "q")
			mustCommit(t, s, AppendBatch(sh, batchOf(1, "<secret>", "kept")))
			isBroken.Store(true)
			mend := func() { isBroken.Store(false) }
			if blocker == "snapshot" {
				snapshot, err := s.Snapshot(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				mend = func() { snapshot.Close() }
			}
			mustCommit(t, s, TrimBefore(sh, 1))
			time.Sleep(eraseDeadline + 2*time.Second)
			if err := s.ErasureOverdue(); err == nil || !strings.Contains(err.Error(), blocker) {
				t.Errorf("%s: the cause is %v", blocker, err)
			}
			mend()
			time.Sleep(skipFor + eraseDeadline)
			if err := s.ErasureOverdue(); err != nil || isOnDisk(t, m, "<secret>") {
				t.Errorf("%s: the record is not erased afterwards: %v", blocker, err)
			}
		})
	}
}
