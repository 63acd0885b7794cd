package topic

import (
	"testing"
	"time"
)

func TestTheMarksOfACursorAreFewAndDelayRetentionLittle(t *testing.T) {
	t.Parallel()
	const week = int64(7 * 24 * time.Hour / time.Millisecond)
	for _, interval := range []int64{30_000, 300_000} {
		s := sweep{topic: &Topic{}}
		for s.now = interval; s.now < 2*week; s.now += interval {
			s.next = s.now // one record per millisecond
			s.noteCursor()
			s.first = max(s.first, s.retention.due(s.now, week))
			if late := s.now - week - s.first; late > week/5 || s.first > max(s.now-week, 0) || len(s.retention) > cursorMarksMax {
				t.Fatalf("at %d, retention is late by %d ms, with %d marks", s.now, late, len(s.retention))
			}
		}
	}
}

func TestAMarkFromBeforeTheQueueDoesNotAgeUndeliveredRecords(t *testing.T) {
	t.Parallel()
	const wait = 1000
	s := sweep{topic: &Topic{}}
	s.retention = timeline{{end: 100, at: 1}} // all records arrived long ago
	for _, cursor := range []int64{10, 100} {
		s.next, s.now = cursor, s.now+2*wait
		s.noteCursor()
	}
	if due := s.retention.due(s.now, wait); due != 10 {
		t.Fatalf("retention is due below offset %d, but only 10 records were delivered early enough", due)
	}
}
