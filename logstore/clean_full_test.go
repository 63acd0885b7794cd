package logstore

import (
	"bytes"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"testing"
	"time"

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
}

const mixedRecords = 12 * mixedSegmentBytes / mixedRecordBytes

// newMixedLog writes twelve segments, of which keptBytes in each mixedRecordBytes stay.
func newMixedLog(t *testing.T, margin int64, keptBytes int, fault func(vfs.Op) error) *mixedLog {
	t.Helper()
	m := &mixedLog{t: t, disk: vfs.NewMem()}
	m.s = openMem(t, m.disk, func(o *Options) {
		o.SegmentBytes, o.FreeMin = mixedSegmentBytes, margin
		if fault != nil {
			o.FS = vfs.NewFault(o.FS, fault)
		}
	})
	t.Cleanup(func() { mustClose(t, m.s) })
	m.kept, m.busy = newShard(t, m.s, "kept"), newShard(t, m.s, "busy")
	m.publish = Txn{Do: []Op{
		AppendBatch(m.kept, batchOf(1, strings.Repeat("k", keptBytes))),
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
			if live, _ := m.s.Live(m.kept); live != before+added {
				t.Errorf("%d of %d records are left", live, before+added)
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
			for last := s.room.last.Load(); s.room.last.Load() == last; {
				time.Sleep(time.Millisecond)
			}
		}
		if room := s.Room(); !room.Alarm {
			t.Errorf("the alarm has ended with %d bytes", room.Free)
		}
		return nil
	})
	m.s.sealActive()
	awaitCleaning(t, m.s)
	m.fillDisk()
	await(t, func() bool {
		m.disk.SetCapacity(m.disk.Used())
		return m.s.Room().Alarm
	})
	store.Store(m.s)
	mustCommit(t, m.s, TrimBefore(m.busy, mixedRecords))
	await(t, func() bool { return copies.Load() > 0 })
}

func TestTheReserveOfAnEmptiedLogDoesNotKeepTheDiskAlarm(t *testing.T) {
	t.Parallel()
	const margin = 16 * mixedSegmentBytes
	m := newMixedLog(t, margin, mixedRecordBytes/2, nil)
	m.disk.SetCapacity(margin + mixedSegmentBytes*3/4)
	await(t, m.s.alarmed)
	mustCommit(t, m.s, TrimBefore(m.busy, mixedRecords), TrimBefore(m.kept, mixedRecords))
	await(t, func() bool { return m.s.cleaner.reserve.held() < mixedSegmentBytes/4 })
}

func TestAnAbandonedLogLeavesNoReserveForCleaning(t *testing.T) {
	t.Parallel()
	m := newMixedLog(t, mixedSegmentBytes, mixedRecordBytes/2, nil)
	mustClose(t, m.s)
	if err := Abandon(m.disk, m.s.dir); err != nil || m.disk.Used() > mixedSegmentBytes/2 {
		t.Errorf("giving up the log gave %v, and left %d bytes", err, m.disk.Used())
	}
}
