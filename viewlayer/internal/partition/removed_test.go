package partition

import (
	"math"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
)

func TestOnlyMessagesCountAsRemoved(t *testing.T) {
	t.Parallel()
	m := newMarked(t)
	m.transact(100, 1, true)
	open := logstore.Txn{}
	must(t, Open(m.s, &open, m.sh, 9))
	m.commit(open.Do...)
	m.transact(10, 1, true)
	isHidden := func(o int64) bool { return o >= 10 && o < 30 || o >= 50 && o < 60 || o >= 101 }
	isDeleted := func(o int64) bool { return o < 70 && o%7 != 0 || o > 103 }
	m.commit(Abort(m.sh, 2, logstore.Range{From: 10, To: 25}, 0), Abort(m.sh, 3, logstore.Range{From: 20, To: 30}, 0), Abort(m.sh, 2, logstore.Range{From: 50, To: 60}, 0))
	const end = 112
	for o := range int64(end) {
		if isDeleted(o) {
			m.commit(logstore.Delete(m.sh, logstore.Range{From: o, To: o + 1}))
		}
	}
	for from := range int64(end) {
		for to, want := from, int64(0); to <= end; to++ {
			if got := Removed(m.s, m.sh, from, to); got != want {
				t.Fatalf("%d messages are removed from %d to %d, want %d", got, from, to, want)
			}
			if isDeleted(to) && !isHidden(to) {
				want++
			}
		}
	}
}

func TestMarkersAndAbortedRecordsAreNoMessages(t *testing.T) {
	t.Parallel()
	m := newMarked(t)
	m.transact(2, 1, true)
	m.transact(3, 1, false)
	m.transact(4, 1, false)
	m.commit(logstore.Delete(m.sh, logstore.Range{From: 0, To: 1}, logstore.Range{From: 3, To: 6}))
	if got := Messages(m.s, m.sh, 0, 12); got != 2 {
		t.Errorf("there were %d messages, want 2", got)
	}
}

func TestAbortsAreRememberedForLateReaders(t *testing.T) {
	t.Parallel()
	m := newMarked(t)
	m.transact(100, 1, true)
	for from := int64(0); from < 100; from += 10 {
		r := logstore.Range{From: from, To: from + 5}
		m.commit(Abort(m.sh, 2, r, 0), logstore.Delete(m.sh, r))
	}
	m.commit(logstore.Delete(m.sh, logstore.Range{To: 35}))
	must(t, ForgetDeleted(t.Context(), m.s, math.MaxInt64, 1, -1))
	if before, behind := AbortedHoles(m.s, m.sh, 0, 35), AbortedHoles(m.s, m.sh, 35, 100); before != 5 || behind != 30 {
		t.Errorf("%d aborted records are known before the first record and %d behind it, want 5 and 30", before, behind)
	}
}

func TestAnOffsetFollowsRemovedMessagesAcrossLeadingMarkers(t *testing.T) {
	t.Parallel()
	m := newMarked(t)
	for range 3 {
		m.transact(2, 1, true) // the markers are at 2, 5 and 8
	}
	expect := func(offset int64, want bool) {
		t.Helper()
		if got := FollowsRemoved(m.s, m.sh, offset); got != want {
			t.Errorf("offset %d follows removed messages: %t, want %t", offset, got, want)
		}
	}
	expect(0, false)
	expect(3, false)
	m.commit(logstore.Delete(m.sh, logstore.Range{From: 0, To: 2}, logstore.Range{From: 6, To: 7}))
	expect(3, true)
	expect(4, false)
	expect(6, false)
	expect(7, true)
}
