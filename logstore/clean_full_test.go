package logstore

import (
	"bytes"
	"errors"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

const (
	mixedSegmentBytes = 1 << 20
	mixedRecordBytes  = 20 << 10 // of both shards together
)

// mixedLog has records that stay among records that go, on a disk without a limit so far.
type mixedLog struct {
	t          *testing.T
	disk       *vfs.Mem
	s          *Store
	kept, busy Shard
	publish    Txn
	saidNoFit  atomic.Int64
}

const mixedRecords = 12 * mixedSegmentBytes / mixedRecordBytes

// newMixedLog writes twelve segments, of which keptBytes in each mixedRecordBytes stay.
func newMixedLog(t *testing.T, margin int64, keptBytes int, fault func(vfs.Op) error) *mixedLog {
	t.Helper()
	m := &mixedLog{t: t, disk: vfs.NewMem()}
	m.s = openMem(t, m.disk, func(o *Options) {
		o.SegmentBytes, o.FreeMin = mixedSegmentBytes, margin
		o.Logger = seed.Logger(func(format string, _ ...any) {
			if strings.Contains(format, "cannot be freed yet") {
				m.saidNoFit.Add(1)
			}
		})
		if fault != nil {
			o.FS = vfs.NewFault(o.FS, fault)
		}
	})
	t.Cleanup(func() { mustClose(t, m.s) })
	m.kept, m.busy = newShard(t, m.s, "kept"), newShard(t, m.s, "busy")
	half := strings.Repeat("k", keptBytes/2)
	m.publish = Txn{Do: []Op{
		AppendBatch(m.kept, batchOf(1, half, half)), // so that most offsets stay, too
		AppendBatch(m.busy, batchOf(1, strings.Repeat("x", mixedRecordBytes-keptBytes))),
	}}
	for range mixedRecords {
		mustCommit(t, m.s, m.publish.Do...)
	}
	awaitCleaning(t, m.s)
	return m
}

func (m *mixedLog) publishes() bool {
	_, err := m.s.Commit(m.t.Context(), m.publish)
	return err == nil
}

// fillDisk has another program take all room, and returns when publishers are refused.
func (m *mixedLog) fillDisk() {
	await(m.t, func() bool {
		m.disk.SetCapacity(m.disk.Used())
		return !m.publishes()
	})
}

func TestAFullDiskTakesMessagesAgainWhenAnEighthIsDeleted(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		margin    int64
		keptBytes int
	}{
		"mostly live":                {0, mixedRecordBytes * 4 / 5},
		"mostly live under an alarm": {mixedSegmentBytes, mixedRecordBytes * 4 / 5},
		"mostly dead under an alarm": {4 * mixedSegmentBytes, mixedRecordBytes * 2 / 5},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := newMixedLog(t, c.margin, c.keptBytes, nil)
			m.fillDisk()
			before, _ := m.s.Live(m.kept)
			mustCommit(t, m.s, TrimBefore(m.busy, mixedRecords))
			added := int64(0)
			await(t, func() bool {
				for m.publishes() {
					added++
				}
				return added*mixedRecordBytes > mixedSegmentBytes
			})
			if live, _ := m.s.Live(m.kept); live != before+2*added {
				t.Errorf("%d of %d records are left", live, before+2*added)
			}
		})
	}
}

func TestAMostlyLiveSegmentIsOnlyCopiedOnceDeletionsHaveStopped(t *testing.T) {
	t.Parallel()
	g := &sealedSegment{size: 1 << 20, live: 70}
	g.measured = measurement{live: 70, deadBytes: 300 << 10, at: time.Now().Add(-settleTime)}
	if !g.hasSettledWithDeadBytes() {
		t.Fatal("a settled segment is not copied")
	}
	for name, change := range map[string]func(*measurement){
		"measured just now":      func(m *measurement) { m.at = time.Now().Add(time.Hour) },
		"changed since":          func(m *measurement) { m.live++ },
		"with a tenth that died": func(m *measurement) { m.deadBytes = g.size / 10 },
	} {
		other := &sealedSegment{size: g.size, live: g.live, measured: g.measured}
		if change(&other.measured); other.hasSettledWithDeadBytes() {
			t.Errorf("a segment that is %s is copied", name)
		}
	}
}

func TestTheLentReserveDoesNotEndTheDiskAlarm(t *testing.T) {
	t.Parallel()
	var (
		store  atomic.Pointer[Store]
		copies atomic.Int64
	)
	m := newMixedLog(t, mixedSegmentBytes/4, mixedRecordBytes*4/5, func(op vfs.Op) error {
		s := store.Load()
		if s == nil || op.Kind != vfs.OpCreate || !strings.HasSuffix(op.Name, segmentSuffix+tmpSuffix) ||
			!bytes.Contains(debug.Stack(), []byte("lend")) || copies.Load() > 0 {
			return nil
		}
		defer copies.Add(1)
		for range 2 { // the first measurement may have begun earlier
			for last := s.freeSpace.last.Load(); s.freeSpace.last.Load() == last; {
				time.Sleep(time.Millisecond)
			}
		}
		if freeSpace := s.FreeSpace(); !freeSpace.Alarm {
			t.Errorf("the alarm has ended with %d bytes", freeSpace.Free)
		}
		return nil
	})
	sealAndWait(t, m.s) // a later seal would give room back
	awaitCleaning(t, m.s)
	m.fillDisk()
	await(t, func() bool {
		m.disk.SetCapacity(m.disk.Used())
		return m.s.FreeSpace().Alarm
	})
	store.Store(m.s)
	mustCommit(t, m.s, TrimBefore(m.busy, mixedRecords))
	await(t, func() bool { return copies.Load() > 0 })
}

func TestTheReserveOfAnEmptiedLogDoesNotKeepTheDiskAlarm(t *testing.T) {
	t.Parallel()
	const margin = 16 * mixedSegmentBytes
	m := newMixedLog(t, margin, mixedRecordBytes/2, nil)
	m.disk.SetCapacity(margin + margin/alarmSlack + mixedSegmentBytes/2)
	await(t, m.s.alarmed)
	mustCommit(t, m.s, TrimBefore(m.busy, mixedRecords), TrimBefore(m.kept, 2*mixedRecords))
	await(t, func() bool { return !m.s.alarmed() })
}

func TestAnAbandonedLogLeavesNoReserveForCleaning(t *testing.T) {
	t.Parallel()
	m := newMixedLog(t, mixedSegmentBytes, mixedRecordBytes/2, nil)
	mustClose(t, m.s)
	if err := Abandon(m.disk, m.s.dir); err != nil || m.disk.Used() > mixedSegmentBytes/2 {
		t.Errorf("giving up the log gave %v, and left %d bytes", err, m.disk.Used())
	}
}

func TestAFullDiskIsCleanedAfterACrashHasLostTheReserve(t *testing.T) {
	t.Parallel()
	const margin = 2 * mixedSegmentBytes
	m := newMixedLog(t, margin, mixedRecordBytes*2/5, nil)
	mustClose(t, m.s)
	m.disk.SetCapacity(m.disk.Used() + mixedSegmentBytes/8)
	if err := m.disk.Remove(m.s.cleaner.reserve.path()); err != nil {
		t.Fatal(err)
	}
	m.s = openMem(t, m.disk, func(o *Options) { o.SegmentBytes, o.FreeMin = mixedSegmentBytes, margin })
	mustCommit(t, m.s, TrimBefore(m.busy, mixedRecords))
	await(t, m.publishes)
}

func TestAFullDiskIsCleanedDuringASnapshot(t *testing.T) {
	t.Parallel()
	m := newMixedLog(t, 2*mixedSegmentBytes, mixedRecordBytes*3/5, nil)
	snapshot, err := m.s.Snapshot(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer snapshot.Close()
	m.fillDisk()
	mustCommit(t, m.s, TrimBefore(m.busy, mixedRecords))
	await(t, func() bool { return m.s.Stats().ReclaimedBytes > 2*mixedSegmentBytes && m.publishes() })
}

// awaitSettledRounds returns when the cleaner has run some rounds after all segments have settled.
func (m *mixedLog) awaitSettledRounds() {
	awaitCleaning(m.t, m.s)
	await(m.t, func() bool {
		m.s.cleaner.wake()
		m.s.mu.RLock()
		defer m.s.mu.RUnlock()
		g := m.s.segs.sealed[0]
		return g.measured.live == g.live && time.Since(g.measured.at) > settleTime+2*lastResortPause
	})
	awaitCleaning(m.t, m.s)
}

func TestADiskWithRoomCopiesNoMostlyLiveSegment(t *testing.T) {
	t.Parallel()
	m := newMixedLog(t, mixedSegmentBytes, mixedRecordBytes*3/5, nil)
	mustCommit(t, m.s, TrimBefore(m.busy, mixedRecords))
	if err := errors.Join(m.s.Checkpoint(), m.s.Checkpoint()); err != nil {
		t.Fatal(err)
	}
	m.awaitSettledRounds()
	if n := m.s.Stats().RewrittenSegments; n > 0 {
		t.Errorf("%d segments were copied", n)
	}
}

func TestAFullDiskBeginsNoCopyThatCannotFit(t *testing.T) {
	t.Parallel()
	var copies atomic.Int64
	m := newMixedLog(t, 0, mixedRecordBytes*2/5, func(op vfs.Op) error {
		if op.Kind == vfs.OpCreate && strings.HasSuffix(op.Name, segmentSuffix+tmpSuffix) {
			copies.Add(1)
		}
		return nil
	})
	await(t, func() bool { // another program takes the reserve's space too
		r := &m.s.cleaner.reserve
		r.mu.Lock()
		r.release()
		m.disk.SetCapacity(m.disk.Used())
		r.mu.Unlock()
		return !m.publishes()
	})
	mustCommit(t, m.s, TrimBefore(m.busy, mixedRecords))
	m.awaitSettledRounds()
	if n := copies.Load(); n > 0 {
		t.Errorf("%d copies were begun", n)
	}
	await(t, func() bool { return m.saidNoFit.Load() > 0 })
}

func TestTheCleaningReserveLeavesTheMarginAlone(t *testing.T) {
	t.Parallel()
	const margin = 8 * mixedSegmentBytes
	m := newMixedLog(t, margin, mixedRecordBytes/2, nil)
	r := &m.s.cleaner.reserve
	r.mu.Lock()
	defer r.mu.Unlock()
	r.release()
	m.disk.SetCapacity(m.disk.Used() + margin + mixedSegmentBytes/4)
	if r.adjust(); r.held() > 0 {
		t.Errorf("the reserve has taken %d bytes", r.held())
	}
}

func TestAFollowerCleansWhileAnEntryWaitsForRoom(t *testing.T) {
	t.Parallel()
	disk, order := vfs.NewMem(), newSharedOrder()
	s := openMem(t, disk, func(o *Options) {
		o.SegmentBytes, o.FreeMin, o.Sequencer = mixedSegmentBytes, mixedSegmentBytes/4, order
	})
	defer mustClose(t, s)
	defer disk.SetCapacity(-1)
	kept, busy := newShard(t, s, "kept"), newShard(t, s, "busy")
	small, large := strings.Repeat("k", 4<<10), strings.Repeat("x", mixedRecordBytes-4<<10)
	for range mixedRecords {
		mustCommit(t, s, AppendBatch(kept, batchOf(1, small)), AppendBatch(busy, batchOf(1, large)))
	}
	awaitCleaning(t, s)
	disk.SetCapacity(disk.Used())
	for _, op := range []Op{TrimBefore(busy, mixedRecords), AppendBatch(kept, batchOf(1, strings.Repeat("k", 3<<20)))} {
		if err := order.Propose(t.Context(), proposalOf(op).bytes); err != nil {
			t.Fatal(err)
		}
	}
	await(t, func() bool { live, _ := s.Live(kept); return live > mixedRecords })
}

func TestAStartTakesBackAllOfAReserveThatACrashHasLost(t *testing.T) {
	t.Parallel()
	m := newMixedLog(t, 0, mixedRecordBytes/2, nil)
	mustClose(t, m.s)
	held := m.s.cleaner.reserve.held()
	m.disk.SetCapacity(m.disk.Used())
	m.s.cleaner.reserve.release()
	m.s = openMem(t, m.disk, keepSpares, func(o *Options) { o.SegmentBytes = mixedSegmentBytes })
	if got := m.s.cleaner.reserve.held(); got != held || held == 0 {
		t.Errorf("the reserve has %d of %d bytes", got, held)
	}
}

func TestTheReserveTakesWhatTheFileSystemGrants(t *testing.T) {
	t.Parallel()
	m := newMixedLog(t, 0, mixedRecordBytes/2, nil)
	r := &m.s.cleaner.reserve
	r.mu.Lock()
	defer r.mu.Unlock()
	held := r.held()
	m.disk.SetCapacity(m.disk.Used())
	r.release()
	if r.grow(0, held+1); r.held() < held*3/4 {
		t.Errorf("the reserve has %d of %d bytes", r.held(), held)
	}
}

func TestAnEmptiedLogGivesTheReserveBackWithoutANewSegment(t *testing.T) {
	t.Parallel()
	m := newMixedLog(t, 0, mixedRecordBytes/2, nil)
	mustCommit(t, m.s, TrimBefore(m.busy, mixedRecords), TrimBefore(m.kept, 2*mixedRecords))
	await(t, func() bool { return m.s.Checkpoint() == nil && m.s.cleaner.reserve.held() < mixedSegmentBytes/2 })
}

func TestAnOfflineOpenTakesNoRoomForCleaning(t *testing.T) {
	t.Parallel()
	m := newMixedLog(t, 0, mixedRecordBytes/2, nil)
	mustClose(t, m.s)
	m.s.cleaner.reserve.release()
	m.s = openMem(t, m.disk, func(o *Options) { o.SegmentBytes, o.Offline = mixedSegmentBytes, true })
	mustCommit(t, m.s, Put("key", nil))
	if held := m.s.cleaner.reserve.held(); held > 0 {
		t.Errorf("the reserve has taken %d bytes", held)
	}
}

func TestDeletionsUseTheCleaningReserveWhenTheirOwnIsGone(t *testing.T) {
	t.Parallel()
	m := newMixedLog(t, 0, mixedRecordBytes/2, nil)
	mustClose(t, m.s)
	if err := m.s.removeIfExists(reserveName); err != nil {
		t.Fatal(err)
	}
	m.disk.SetCapacity(m.disk.Used())
	m.s = openMem(t, m.disk, func(o *Options) { o.SegmentBytes = mixedSegmentBytes })
	if m.publishes() {
		t.Error("a publisher has had the room")
	}
	mustCommit(t, m.s, TrimBefore(m.busy, mixedRecords))
	await(t, m.publishes)
}
