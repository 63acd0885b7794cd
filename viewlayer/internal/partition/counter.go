package partition

import (
	"context"
	"maps"
	"math"
	"sync"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
)

// Counter counts the messages after positions that mostly advance, such as a queue's cursors. It
// remembers where it has found markers and aborted records, so a repeated count reads only what is
// new. It keeps nothing about a partition without markers. The zero value is ready, and any
// goroutine may use it.
type Counter struct {
	mu     sync.Mutex
	shards map[logstore.Shard]*tally
}

// Reach says how far a count reads to tell markers and aborted records from messages.
type Reach int

const (
	Near   Reach = iota // those beyond the first 4 MiB, or behind a remote record, may count as messages
	Whole               // the count is exact, or fails at a remote record
	AtHand              // like Near, but starts no download; for lists that are polled
)

func (r Reach) bytes() int {
	if r == Whole {
		return math.MaxInt
	}
	return countedBytes
}

const (
	stretchBytes = 64 << 10
	markerBytes  = 80 // about the size of a stored marker
)

// tally is what has been read of one partition.
type tally struct {
	mu        sync.Mutex
	stretches []stretch // without gaps, in ascending order
	bytes     int       // of all stretches
	// hidden holds the markers and aborted batches within detailed. They are kept for one stretch
	// only, usually the one in which counts begin.
	detailed logstore.Range
	hidden   []logstore.Range
}

// stretch describes about stretchBytes of a partition, as of the time when they were read.
type stretch struct {
	logstore.Range
	bytes        int
	live, hidden int64 // all its records, and those that are not messages
}

// CountedEnd returns the offset at which counts end: where the oldest open transaction begins. In
// a partition with markers they also end before the records that cannot be read yet.
func CountedEnd(s *logstore.Store, sh logstore.Shard) (int64, error) {
	if HasMarkers(s, sh) {
		return End(s, sh)
	}
	return Held(s, sh), nil
}

// Between returns the number of messages at from <= offset < to. Records beyond the last stable
// offset all count as messages.
func (c *Counter) Between(s *logstore.Store, sh logstore.Shard, from, to int64, reach Reach) (int64, error) {
	n, err := s.LiveBetween(sh, from, to)
	if n == 0 || !HasMarkers(s, sh) {
		return n, err
	}
	first, end, err := Bounds(s, sh)
	if err != nil {
		return 0, err
	}
	counted := logstore.Range{From: max(from, first), To: min(to, end)}
	t := c.tallyOf(sh)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.advance(counted.From)
	isTolerated := func(err error) bool { return reach != Whole && IsRemote(err) }
	if err := t.extend(s, sh, counted, reach); err != nil && !isTolerated(err) {
		return 0, err
	}
	hidden, err := t.countHidden(s, sh, counted, reach)
	if isTolerated(err) {
		err = nil
	}
	return max(n-hidden, 0), err
}

func (c *Counter) tallyOf(sh logstore.Shard) *tally {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.shards == nil {
		c.shards = map[logstore.Shard]*tally{}
	}
	if c.shards[sh] == nil {
		c.shards[sh] = &tally{}
	}
	return c.shards[sh]
}

// Prune forgets the partitions that were deleted.
func (c *Counter) Prune(s *logstore.Store) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.shards, func(sh logstore.Shard, _ *tally) bool {
		_, err := s.Next(sh)
		return err != nil
	})
}

// advance forgets the stretches below an offset, or all of them if the position has gone back.
func (t *tally) advance(from int64) {
	for len(t.stretches) > 0 && t.stretches[0].To <= from {
		t.bytes, t.stretches = t.bytes-t.stretches[0].bytes, t.stretches[1:]
	}
	if len(t.stretches) == 0 || from < t.stretches[0].From {
		t.bytes, t.stretches = 0, nil
	}
}

// extend reads the part of a range that the stretches do not cover, up to the reach.
func (t *tally) extend(s *logstore.Store, sh logstore.Shard, counted logstore.Range, reach Reach) error {
	from := counted.From
	if n := len(t.stretches); n > 0 {
		from = t.stretches[n-1].To
	}
	if from >= counted.To || t.bytes >= reach.bytes() {
		return nil
	}
	return eachPiece(s, sh, logstore.Range{From: from, To: counted.To}, reach, func(r *Reader) bool {
		st := stretch{Range: logstore.Range{From: from, To: r.end}, bytes: stretchBytes}
		if r.end >= counted.To {
			bytes, _ := r.Pending()
			st.bytes = int(bytes) + markerBytes*len(r.hidden)
		}
		// A deletion between the two counts leaves live too high, so the stretch is read again.
		st.live, _ = s.LiveBetween(sh, st.From, st.To)
		st.hidden = liveWithin(s, sh, r.hidden, st.Range)
		t.add(st)
		from = r.end
		return t.bytes < reach.bytes()
	})
}

// add appends a stretch, and merges short ones. Those result from counting a growing partition.
func (t *tally) add(st stretch) {
	t.bytes += st.bytes
	if n := len(t.stretches); n > 0 && t.stretches[n-1].bytes+st.bytes <= stretchBytes {
		last := &t.stretches[n-1]
		last.To, last.bytes = st.To, last.bytes+st.bytes
		last.live, last.hidden = last.live+st.live, last.hidden+st.hidden
		return
	}
	t.stretches = append(t.stretches, st)
}

// countHidden returns the markers and aborted records that the stretches have within a range.
func (t *tally) countHidden(s *logstore.Store, sh logstore.Shard, counted logstore.Range, reach Reach) (n int64, err error) {
	for i := 0; i < len(t.stretches) && t.stretches[i].From < counted.To; i++ {
		st := &t.stretches[i]
		if st.hidden == 0 {
			continue
		}
		isWhole := counted.From <= st.From && st.To <= counted.To
		live, _ := s.LiveBetween(sh, st.From, st.To)
		if isWhole && live == st.live {
			n += st.hidden
			continue
		}
		if err := t.detail(s, sh, st.Range, reach); err != nil {
			return 0, err
		}
		hidden := liveWithin(s, sh, t.hidden, logstore.Range{From: max(st.From, counted.From), To: min(st.To, counted.To)})
		n += hidden
		if isWhole { // compaction has removed some of its records
			st.live, st.hidden = live, hidden
		}
	}
	return n, nil
}

// detail makes t.hidden cover a stretch.
func (t *tally) detail(s *logstore.Store, sh logstore.Shard, of logstore.Range, reach Reach) error {
	if t.detailed.From != of.From {
		t.detailed, t.hidden = logstore.Range{From: of.From, To: of.From}, nil
	}
	if t.detailed.To >= of.To {
		return nil
	}
	return eachPiece(s, sh, logstore.Range{From: t.detailed.To, To: of.To}, reach, func(r *Reader) bool {
		t.detailed.To, t.hidden = r.end, append(t.hidden, r.hidden...)
		return true
	})
}

// eachPiece loads the pieces that cover a range, until f returns false. The last one may reach
// beyond the range. After a memory shortage it continues after the last piece that f has seen.
func eachPiece(s *logstore.Store, sh logstore.Shard, rest logstore.Range, reach Reach, f func(*Reader) bool) error {
	return s.Memory().Run(context.Background(), budget.Scratch, 1, func(memory *budget.Reservation) error {
		r := &Reader{Memory: memory, NoWait: true, HeadersOnly: true, NoDownload: reach == AtHand}
		for ; rest.From < rest.To; rest.From = r.end {
			if more, err := r.Load(s, sh, rest.From, memory.Restart(stretchBytes)); err != nil || !more || !f(r) {
				return err
			}
		}
		return nil
	})
}

// liveWithin counts the records that lie in one of the ranges and also within another.
func liveWithin(s *logstore.Store, sh logstore.Shard, ranges []logstore.Range, within logstore.Range) (n int64) {
	for _, r := range ranges {
		if from, to := max(r.From, within.From), min(r.To, within.To); from < to {
			live, _ := s.LiveBetween(sh, from, to) // a deleted topic has none
			n += live
		}
	}
	return n
}
