package logstore

import (
	"io"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/logstore/internal/machine"
	"github.com/polylog-broker/polylog/logstore/segment"
)

// rescanShare controls when scattered deletions trigger a full recount: once they have freed
// 1/rescanShare of the live sealed offsets. A deletion therefore costs at most ten index entry
// reads, unless the disk is nearly full.
const rescanShare = 10

// account updates the number of live offsets in each sealed segment. It returns the last entry
// whose deletions the counts include. Only the cleaner goroutine changes the counts.
func (c *cleaner) account() (seq uint64, err error) {
	s := c.s
	released := s.checkpoints.released.Load()
	s.mu.Lock()
	freed := s.freed.take()
	sealed := s.segs.sealed
	seq = s.st.Seq
	total, uncounted := uint64(0), false
	for _, g := range sealed {
		if g.counted { // offsets that were deleted long ago must not postpone the recount
			total += max(g.live, uint64(g.index.Batches))
		} else {
			total += g.index.Offsets
		}
		uncounted = uncounted || !g.counted
	}
	if freed.overflow {
		c.scattered += freed.offsets
	}
	// When disk space is low, recount after any deletion: a few records may hold most of the bytes.
	rescan := c.scattered > 0 && (s.isLowOnSpace() || uint64(c.scattered) >= total/rescanShare)
	rescan = rescan || c.isRescanDue()
	var st *state
	if uncounted || rescan || released != c.appliedLocalStarts {
		st = s.st.snapshot()
	}
	s.mu.Unlock()

	c.dropBelowLocalStarts(&freed)
	if released != c.appliedLocalStarts {
		c.applyLocalStarts(released, st, &freed)
	}
	live := make(map[*sealedSegment]uint64)
	if rescan {
		c.scattered, c.rescanAt, c.rescanErr = 0, time.Time{}, nil
		s.stats.rescans.Add(1)
	} else if err := c.subtract(sealed, freed.ranges, live); err != nil {
		return 0, err
	}
	began := time.Now()
	for _, g := range sealed {
		if !rescan && g.counted {
			continue
		}
		n, err := countLive(s.files, g, st, c.localStarts())
		if err != nil { // keep this segment's stale count, and continue with the others
			s.noteDamage(err)
			c.rescanErr = err
			continue
		}
		live[g] = n
	}
	if c.rescanErr != nil {
		c.rescanAfter(max(measureRetry, surveyRest*time.Since(began)))
	}
	s.mu.Lock()
	for g, n := range live {
		if g.counted && n < g.live {
			g.drain.note(g.live, began)
		}
		g.live, g.counted = n, true
	}
	s.mu.Unlock()
	return seq, nil
}

// rescanAfter schedules a recount of all segments after a pause, unless one is scheduled already.
func (c *cleaner) rescanAfter(pause time.Duration) {
	if c.rescanAt.IsZero() {
		c.rescanAt = time.Now().Add(pause)
	}
}

func (c *cleaner) isRescanDue() bool { return !c.rescanAt.IsZero() && !time.Now().Before(c.rescanAt) }

// subtract deducts the freed ranges from the counted segments, and stores the new counts in live.
func (c *cleaner) subtract(sealed []*sealedSegment, freed map[Shard][]Range, live map[*sealedSegment]uint64) error {
	for sh, ranges := range freed {
		slices.SortFunc(ranges, func(a, b Range) int { return int(min(max(a.From-b.From, -1), 1)) })
		c.buf.hint = 0
		i, err := c.s.findSealed(sealed, sh, ranges[0].From, &c.buf)
		if err != nil {
			return err
		}
		for i = max(i, 0); i < len(sealed); i++ {
			g := sealed[i]
			if !g.index.Has(uint64(sh)) {
				continue
			}
			n, beyond, err := c.overlap(g, sh, ranges)
			if err != nil {
				return err
			}
			if n > 0 && g.counted {
				if _, has := live[g]; !has {
					live[g] = g.live
				}
				live[g] -= min(live[g], uint64(n))
			}
			if beyond {
				break
			}
		}
	}
	return nil
}

// overlap counts the offsets in the sorted ranges that the segment's batches cover. beyond reports
// whether the segment reaches the end of the last range.
func (c *cleaner) overlap(g *sealedSegment, sh Shard, ranges []Range) (n int64, beyond bool, err error) {
	if err := g.index.Seek(&c.buf.cursor, cachedReader{c.s.files, g.name}, uint64(sh), ranges[0].From); err != nil {
		return 0, false, g.corrupt(err)
	}
	for len(ranges) > 0 {
		l, err := c.buf.cursor.Next()
		if err == io.EOF || err == nil && l.Shard != uint64(sh) {
			return n, false, nil
		}
		if err != nil {
			return 0, false, g.corrupt(err)
		}
		for len(ranges) > 0 {
			r := ranges[0]
			n += max(0, min(r.To, l.End())-max(r.From, l.Base))
			if r.To > l.End() {
				break
			}
			ranges = ranges[1:]
		}
	}
	return n, true, nil
}

func countLive(files *fileCache, g *sealedSegment, st *state, localStarts localStarts) (uint64, error) {
	var n uint64
	err := walkLive(files, g, st, localStarts, func(_ segment.Loc, live int64, _ []Range) { n += uint64(live) })
	return n, err
}

// walkLive calls f for each batch in the segment, in index order, with the count and ranges of the
// batch's live offsets. Offloaded offsets (those below the local start offsets) count as deleted.
func walkLive(files *fileCache, g *sealedSegment, st *state, localStarts localStarts, f func(l segment.Loc, live int64, runs []Range)) error {
	var cur segment.Cursor
	if err := g.index.Seek(&cur, cachedReader{files, g.name}, 0, 0); err != nil {
		return g.corrupt(err)
	}
	var (
		sh    *machine.ShardState
		last  uint64
		first int64
		runs  []Range
	)
	for {
		l, err := cur.Next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return g.corrupt(err)
		}
		if l.Shard != last {
			if last, sh = l.Shard, st.Shards.Get(Shard(l.Shard)); sh != nil {
				first = max(sh.First, localStarts[Shard(last)])
			}
		}
		live := int64(0)
		runs = runs[:0]
		if sh != nil {
			runs, live = machine.LiveRuns(runs, max(l.Base, first), min(l.End(), sh.Next), sh.Deleted)
		}
		f(l, live, runs)
	}
}
