package logstore

import (
	"fmt"
	"io/fs"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

func TestCleaningLogsAPermanentFailureOnce(t *testing.T) {
	t.Parallel()
	var f faults
	var failures, recoveries atomic.Int64
	s := openMem(t, vfs.NewFault(vfs.NewMem(), f.hook), func(o *Options) {
		o.CleanRate = -1
		o.Logger = seed.Logger(func(format string, args ...any) {
			switch line := fmt.Sprintf(format, args...); {
			case strings.HasPrefix(line, "cleaning:"):
				failures.Add(1)
			case line == "cleaning works again":
				recoveries.Add(1)
			}
		})
	})
	defer mustClose(t, s)
	sh := newShard(t, s, "q")
	var most []Range
	for i := range int64(400) {
		mustCommit(t, s, AppendBatch(sh, batchOf(1, strings.Repeat("x", 1000))))
		if i%10 != 0 {
			most = append(most, Range{From: i, To: i + 1})
		}
	}
	for range 2 { // The cleaner leaves alone what the older checkpoint needs.
		mustCommit(t, s, Put("k", nil))
		if err := s.Checkpoint(); err != nil {
			t.Fatal(err)
		}
	}
	for i, cause := range []error{syscall.ENOSPC, syscall.EDQUOT} {
		var attempts atomic.Int64
		f.set(func(op vfs.Op) error {
			if op.Kind == vfs.OpWrite && !isSegment(op) && strings.Contains(op.Name, segmentSuffix) {
				return &fs.PathError{Op: "write", Path: fmt.Sprint(op.Name, attempts.Add(1)), Err: cause}
			}
			return nil
		})
		mustCommit(t, s, Delete(sh, most...))
		await(t, func() bool { s.cleaner.wake(); return attempts.Load() >= 10 })
		if got := failures.Load(); got != int64(i+1) {
			t.Fatalf("%d lines were logged for %d causes", got, i+1)
		}
	}
	f.set(nil)
	await(t, func() bool { s.cleaner.wake(); return recoveries.Load() == 1 })
}

func TestAFailingCheckpointIsRetriedWithPauses(t *testing.T) {
	t.Parallel()
	var f faults
	s := openMem(t, vfs.NewFault(vfs.NewMem(), f.hook), func(o *Options) { o.CheckpointBytes = 1 << 30 })
	defer mustClose(t, s)
	defer f.set(nil)
	sh := newShard(t, s, "q")
	for range 400 {
		mustCommit(t, s, AppendBatch(sh, batchOf(1, strings.Repeat("x", 1000))))
	}
	var attempts atomic.Int64
	began := time.Now()
	f.set(func(op vfs.Op) error {
		if op.Kind == vfs.OpWrite && !isSegment(op) {
			attempts.Add(1)
			return syscall.ENOSPC
		}
		return nil
	})
	mustCommit(t, s, Delete(sh, Range{From: 0, To: 400})) // Now the cleaner waits for a checkpoint.
	await(t, func() bool { return attempts.Load() >= 10 })
	if n, took := attempts.Load(), time.Since(began); n > 1+int64(took/cleanInterval) {
		t.Errorf("%d attempts in %v", n, took)
	}
}
