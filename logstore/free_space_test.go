package logstore

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/internal/tick"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

func TestTheDiskAlarmKeepsItsMarginAndEndsWhenRecordsAreDeleted(t *testing.T) {
	t.Parallel()
	const disk, margin = 8 << 20, 2 << 20
	m := vfs.NewMem()
	m.SetCapacity(disk)
	s := openMem(t, m, func(o *Options) { o.SegmentBytes, o.FreeMin = 8<<20, margin }) // a segment is as large as the disk
	defer mustClose(t, s)
	sh := newShard(t, s, "q")
	publish := Txn{Do: []Op{AppendBatch(sh, batchOf(1, strings.Repeat("x", 20<<10)))}}
	refused := func(txn Txn) bool {
		_, err := s.Commit(context.Background(), txn)
		if err != nil && !errors.As(err, new(*DiskFullError)) {
			t.Fatal(err)
		}
		return err != nil
	}
	expectMargin := func() {
		// A copy may take half of the margin while it lasts, so none must be under way.
		s.cleaner.copying.Lock()
		defer s.cleaner.copying.Unlock()
		if live, _ := s.Live(sh); live < 200 || disk-m.Used() < margin*3/4 {
			t.Fatalf("the alarm came after %d records, with %d bytes free", live, disk-m.Used())
		}
		// The last measurement may have seen a copy.
		await(t, func() bool { return s.FreeSpace().Free == disk-m.Used() })
		move := publish
		move.Moves = true
		if refused(move) {
			t.Error("a move is refused")
		}
	}
	for range 3 {
		await(t, func() bool { return !refused(publish) })
		for !refused(publish) {
			if disk-m.Used() < margin { // the next measurement may take a moment
				await(t, func() bool { return s.FreeSpace().Alarm || disk-m.Used() >= margin })
			}
		}
		expectMargin()
		_, next, _ := s.Bounds(sh)
		mustCommit(t, s, TrimBefore(sh, next))
		await(t, func() bool { return m.Used() < disk/4 && !s.Stats().DiskFull })
	}
}

func TestAStartUnderTheDiskAlarmServesAllButPublishers(t *testing.T) {
	t.Parallel()
	m := vfs.NewMem()
	m.SetCapacity(1 << 20)
	s := openMem(t, m, func(o *Options) { o.FreeMin = 2 << 20 })
	defer mustClose(t, s)
	claim := Txn{Do: []Op{AppendBatch(newShard(t, s, "q"), batchOf(1, "x"))}}
	if _, err := s.Commit(t.Context(), claim); !errors.As(err, new(*DiskFullError)) || !s.Stats().DiskFull {
		t.Errorf("a publish gave %v", err)
	}
	claim.FreesSpace = true
	if _, err := s.Commit(t.Context(), claim); err != nil {
		t.Errorf("a claim gave %v", err)
	}
}

// Another program takes all that is free while the store is closed.
func TestAStartOnAFullDiskFindsWhatExistsAndTakesDeletions(t *testing.T) {
	t.Parallel()
	m := vfs.NewMem()
	s := openMem(t, m)
	sh := newShard(t, s, "q")
	fill(t, s, sh, 10, 1)
	for i := range int64(2) { // the first round uses the reserve
		s.Close()
		m.SetCapacity(m.Used())
		s = openMem(t, m)
		if _, err := s.Commit(t.Context(), Txn{Do: []Op{CreateShard("q")}}); !errors.Is(err, ErrConflict) {
			t.Errorf("creating a shard that exists gave %v", err)
		}
		mustCommit(t, s, TrimBefore(sh, i+1))
	}
	s.Close()
}

func TestAnIdleStoreMeasuresItsDiskRarelyUntilItIsWritten(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := vfs.NewMem()
		s := openMem(t, m, func(o *Options) { o.FreeMin = 1 << 20 })
		defer mustClose(t, s)
		capacity := int64(1 << 40)
		isNoticedAfter := func(d time.Duration) bool {
			capacity -= 1 << 30
			m.SetCapacity(capacity)
			time.Sleep(d)
			synctest.Wait()
			return s.FreeSpace().Free == capacity-m.Used()
		}
		time.Sleep(40 * tick.Idle)
		synctest.Wait()
		if isNoticedAfter(2*freeSpaceInterval) || !isNoticedAfter(tick.Idle-2*freeSpaceInterval) {
			t.Errorf("an idle store does not measure every %v", tick.Idle)
		}
		newShard(t, s, "q")
		if !isNoticedAfter(freeSpaceInterval) {
			t.Error("a write does not bring the next measurement forward")
		}
	})
}
