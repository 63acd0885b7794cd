package stream

import (
	"cmp"
	"container/heap"
	"context"
	"slices"
	"sort"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A search reads each partition in windows, and keeps only the offsets, times and match results of
// a window. A partition's windows begin with one record and double, so a topic with many partitions
// or large messages reads little more than its results.
const (
	windowRecordsMax = 4096
	windowBytes      = 1 << 20
)

// Search scans the messages of a topic, forward or backward, and merges the partitions by time. It
// can be stopped after any message, and continued by a new Search with the same Left.
type Search struct {
	Store *logstore.Store
	Topic *topic.Topic
	// Left has the readable offsets of each partition that are still to be searched.
	Left     []logstore.Range
	Backward bool
	// Match chooses messages. It may also be asked about messages that the search does not reach.
	Match func(*Message) bool
	// Found is called for each matching message, with the same restrictions as Scan's visit.
	Found func(*Message)
	// Passed is called after each message, matching or not, and reports whether to continue.
	Passed func(bytes int) bool
}

// verdict is the match result of one message.
type verdict struct {
	offset, time int64
	bytes        int
	matches      bool
}

// window is the next messages of a partition, in the order of the search.
type window struct {
	part     int
	verdicts []verdict
	records  int // size of the next window
}

// Run searches until Passed returns false or nothing is left. Errors are those of
// logstore.Store.Read.
func (s *Search) Run(ctx context.Context) error {
	open := &windows{backward: s.Backward}
	for part := range s.Left {
		w := &window{part: part, records: 1}
		if err := s.fill(ctx, w); err != nil {
			return err
		}
		if len(w.verdicts) > 0 {
			heap.Push(open, w)
		}
	}
	for open.Len() > 0 {
		w := open.all[0]
		v := w.verdicts[0]
		if err := s.pass(ctx, w); err != nil || !s.Passed(v.bytes) {
			return err
		}
		if err := s.fill(ctx, w); err != nil {
			return err
		}
		if len(w.verdicts) > 0 {
			heap.Fix(open, 0)
		} else {
			heap.Pop(open)
		}
	}
	return nil
}

// pass removes the first message from a window, and rereads it for Found if it matched.
func (s *Search) pass(ctx context.Context, w *window) (err error) {
	v := w.verdicts[0]
	if v.matches {
		_, err = Scan(ctx, s.Store, s.Topic, w.part, logstore.Range{From: v.offset, To: v.offset + 1}, func(m *Message) bool {
			s.Found(m)
			return false
		})
	}
	w.verdicts = w.verdicts[1:]
	if s.Backward {
		s.Left[w.part].To = v.offset
	} else {
		s.Left[w.part].From = v.offset + 1
	}
	return err
}

// fill gives an empty window the next messages, if its partition has any left.
func (s *Search) fill(ctx context.Context, w *window) (err error) {
	for left := &s.Left[w.part]; err == nil && len(w.verdicts) == 0 && left.From < left.To; {
		if s.Backward {
			err = s.fillBackward(ctx, w, left)
		} else if _, err = s.judge(ctx, w, *left, windowBytes); err == nil && len(w.verdicts) == 0 {
			left.From = left.To
		}
	}
	return err
}

// fillBackward reads the last records of a range. If they are far larger than those before, it
// leaves the window empty and asks for a single record next.
func (s *Search) fillBackward(ctx context.Context, w *window, left *logstore.Range) error {
	records := w.records
	length := sort.Search(int(left.To-left.From), func(n int) bool {
		live, _ := s.Store.LiveBetween(s.Topic.Shards[w.part], left.To-int64(n), left.To) // Scan reports a deleted topic
		return live >= int64(records)
	})
	last := logstore.Range{From: left.To - int64(length), To: left.To}
	isCut, err := s.judge(ctx, w, last, 4*windowBytes)
	switch {
	case isCut:
		w.verdicts, w.records = nil, 1
	case len(w.verdicts) == 0 && err == nil: // the range had only markers and aborted records
		left.To = last.From
	}
	slices.Reverse(w.verdicts)
	return err
}

// judge fills a window from the start of a range, and reports whether it stopped at bytesMax.
func (s *Search) judge(ctx context.Context, w *window, within logstore.Range, bytesMax int) (isCut bool, err error) {
	bytes := 0
	_, err = Scan(ctx, s.Store, s.Topic, w.part, within, func(m *Message) bool {
		size := len(m.Record.Key) + len(m.Record.Value)
		w.verdicts, bytes = append(w.verdicts, verdict{m.Offset, m.Timestamp, size, s.Match(m)}), bytes+size
		return len(w.verdicts) < w.records && bytes < bytesMax
	})
	isCut = bytes >= bytesMax && len(w.verdicts) < w.records
	if bytes < windowBytes {
		w.records = min(2*w.records, windowRecordsMax)
	}
	return isCut, err
}

// windows is a heap, with the window whose message comes next on top.
type windows struct {
	all      []*window
	backward bool
}

func (h *windows) Len() int      { return len(h.all) }
func (h *windows) Swap(i, j int) { h.all[i], h.all[j] = h.all[j], h.all[i] }
func (h *windows) Push(w any)    { h.all = append(h.all, w.(*window)) }

func (h *windows) Pop() any {
	last := h.all[len(h.all)-1]
	h.all = h.all[:len(h.all)-1]
	return last
}

func (h *windows) Less(i, j int) bool {
	a, b := h.all[i], h.all[j]
	if h.backward {
		a, b = b, a
	}
	return cmp.Or(cmp.Compare(a.verdicts[0].time, b.verdicts[0].time), cmp.Compare(a.part, b.part)) < 0
}
