package logstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

const (
	fullSegmentBytes = 8 << 20
	fullDiskBytes    = 40 << 20
	busyRecordBytes  = 60 << 10
)

func withFullSegments(o *Options) { o.SegmentBytes = fullSegmentBytes }

// fillWithTwoShards publishes one transaction, which has a record for each of two new shards, until
// the disk is full.
func fillWithTwoShards(t *testing.T, s *Store, keptBytes int) (kept, busy Shard, publish func(*Store) error, published int64) {
	t.Helper()
	kept, busy = newShard(t, s, "kept"), newShard(t, s, "busy")
	small, large := strings.Repeat("k", keptBytes), strings.Repeat("x", busyRecordBytes)
	publish = func(s *Store) error {
		_, err := s.Commit(t.Context(), Txn{Do: []Op{
			AppendBatch(kept, batchOf(1, small)), AppendBatch(busy, batchOf(1, large)),
		}})
		return err
	}
	var err error
	for err = publish(s); err == nil; err = publish(s) {
		published++
	}
	if !errors.As(err, new(*DiskFullError)) {
		t.Fatalf("the disk is not full: %v", err)
	}
	return kept, busy, publish, published
}

func TestAFullDiskIsCleanedAlthoughEverySegmentHasLiveRecords(t *testing.T) {
	t.Parallel()
	for _, keptBytes := range []int{1 << 10, 40 << 10} {
		t.Run(fmt.Sprint(keptBytes), func(t *testing.T) {
			t.Parallel()
			disk := vfs.NewMem()
			disk.SetCapacity(fullDiskBytes)
			s := openMem(t, disk, withFullSegments)
			kept, busy, publish, published := fillWithTwoShards(t, s, keptBytes)
			if taken := published * int64(keptBytes+busyRecordBytes); taken < fullDiskBytes*4/5 {
				t.Errorf("the disk took only %d bytes", taken)
			}
			mustClose(t, s)
			disk.SetCapacity(disk.Used()) // another program takes the rest
			s = openMem(t, disk, withFullSegments)
			mustCommit(t, s, TrimBefore(busy, published))
			await(t, func() bool { return s.Stats().ReclaimedBytes > published*busyRecordBytes/2 })
			await(t, func() bool { return publish(s) == nil })
			if live, _ := s.Live(kept); live != published+1 {
				t.Errorf("%d of %d records are left", live, published+1)
			}
			mustClose(t, s)
			if report := mustCheck(t, disk); !report.OK() {
				t.Errorf("the check found %v", report.Problems)
			}
		})
	}
}

// While the reserve is lent, the ordering goroutine may be waiting for a segment.
func TestARewriteInTheReserveDoesNotWaitForLaterTransactions(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMem()
	disk.SetCapacity(fullDiskBytes)
	var (
		s    *Store
		lent atomic.Bool
		acks sync.WaitGroup
	)
	ack := Txn{Wait: Relaxed, FreesSpace: true, Do: []Op{Put("ack", make([]byte, 200))}}
	s = openMem(t, vfs.NewFault(disk, func(op vfs.Op) error {
		if op.Kind != vfs.OpRemove || !strings.HasSuffix(op.Name, cleaningReserveName) ||
			!bytes.Contains(debug.Stack(), []byte("lend")) || lent.Swap(true) {
			return nil
		}
		acks.Go(func() {
			for t.Context().Err() == nil {
				_, _ = s.Commit(t.Context(), ack) // the full disk may refuse some
			}
		})
		await(t, func() bool {
			stacks := make([]byte, 16<<20)
			return bytes.Contains(stacks[:runtime.Stack(stacks, true)], fmt.Appendf(nil, "newSegment(%p", s))
		})
		return nil
	}), withFullSegments)
	t.Cleanup(func() {
		if !t.Failed() { // Close would hang too
			acks.Wait()
			mustClose(t, s)
		}
	})
	_, busy, _, published := fillWithTwoShards(t, s, 40<<10)
	mustCommit(t, s, TrimBefore(busy, published))
	await(t, func() bool { return lent.Load() && s.Stats().ReclaimedBytes > published*busyRecordBytes/2 })
}

func TestASegmentIsTriedAgainAfterACopyHadTheLastRoom(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMem()
	s := openMem(t, disk)
	sh := newShard(t, s, "q")
	fill(t, s, sh, 10, 1)
	mustClose(t, s) // so that the deletion needs a new segment
	var refused, removals atomic.Int64
	s = openMem(t, vfs.NewFault(disk, func(op vfs.Op) error {
		switch {
		case !strings.HasSuffix(op.Name, segmentSuffix):
		case op.Kind == vfs.OpPreallocate && refused.Add(1) == 1:
			return vfs.ErrNoSpace
		case op.Kind == vfs.OpRemove && refused.Load() == 1 && removals.Add(1) == 1: // as with copy on write
			return vfs.ErrNoSpace
		}
		return nil
	}))
	mustCommit(t, s, TrimBefore(sh, 1))
	if _, err := disk.Stat(s.dir + "/" + reserveName); err != nil || refused.Load() < 2 {
		t.Errorf("the segment was tried %d times, and the reserve gave %v", refused.Load(), err)
	}
	mustClose(t, s)
	mustClose(t, openMem(t, disk))
}

func TestANewSegmentDoesNotWaitForTheRateOfACopy(t *testing.T) {
	t.Parallel()
	var copying, refused atomic.Bool
	s := openMem(t, vfs.NewFault(vfs.NewMem(), func(op vfs.Op) error {
		switch {
		case op.Kind != vfs.OpCreate:
		case strings.HasSuffix(op.Name, segmentSuffix+tmpSuffix):
			copying.Store(true)
		case strings.HasSuffix(op.Name, segmentSuffix) && copying.Load() && !refused.Swap(true):
			return vfs.ErrNoSpace
		}
		return nil
	}), func(o *Options) { o.CleanRate = 1 }) // the copy would take hours
	defer mustClose(t, s)
	sh := newShard(t, s, "q")
	for range 4 {
		mustCommit(t, s, AppendBatch(sh, batchOf(1, strings.Repeat("x", 10<<10))))
	}
	mustCommit(t, s, TrimBefore(sh, 3))
	s.sealActive()
	await(t, func() bool { return errors.Join(s.Checkpoint(), s.Checkpoint()) == nil && copying.Load() })
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := s.Commit(ctx, Txn{Do: []Op{Put("key", nil)}}); err != nil || !refused.Load() {
		t.Errorf("the commit gave %v; a segment was refused: %v", err, refused.Load())
	}
}

func TestADiskThatAnotherProgramHasFilledIsCleaned(t *testing.T) {
	t.Parallel()
	const records = 3 * fullSegmentBytes / busyRecordBytes
	disk := vfs.NewMem()
	s := openMem(t, disk, withFullSegments)
	defer mustClose(t, s)
	kept, busy := newShard(t, s, "kept"), newShard(t, s, "busy")
	small, large := strings.Repeat("k", 4<<10), strings.Repeat("x", busyRecordBytes)
	for range records {
		mustCommit(t, s, AppendBatch(kept, batchOf(1, small)), AppendBatch(busy, batchOf(1, large)))
	}
	awaitCleaning(t, s)
	disk.SetCapacity(disk.Used())
	mustCommit(t, s, TrimBefore(busy, records))
	await(t, func() bool { return s.Stats().ReclaimedBytes > fullSegmentBytes })
}

func TestASmallLogGivesTheCleaningReserveBackWhenTheDiskHasRoom(t *testing.T) {
	t.Parallel()
	const segmentBytes = 1 << 20
	disk := vfs.NewMem()
	disk.SetCapacity(2 * segmentBytes)
	s := openMem(t, disk, func(o *Options) { o.SegmentBytes = segmentBytes })
	defer mustClose(t, s)
	held := func() int64 { // a reserve that shrinks is gone for a moment
		s.cleaner.reserve.mu.Lock()
		defer s.cleaner.reserve.mu.Unlock()
		return s.cleaner.reserve.held()
	}
	mustCommit(t, s, Put("key", nil))
	if held() == 0 {
		t.Fatal("a small disk has no reserve for cleaning")
	}
	disk.SetCapacity(1 << 30)
	await(t, func() bool {
		mustCommit(t, s, Put("key", nil))
		s.sealActive()
		return held() == 0
	})
}
