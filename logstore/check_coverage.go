package logstore

import (
	"errors"
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/logstore/segment"
)

// maxTracedRanges limits how many bad ranges a check traces to a file. Each takes a few reads.
const maxTracedRanges = 10000

// badRanges summarizes one file's live offsets that are missing or stored more than once.
type badRanges struct {
	file          string
	ranges, count int64
	first         LostRange
}

func (m *badRanges) String() string {
	switch {
	case m.count == 1:
		return fmt.Sprintf("1 live record (%v)", m.first)
	case m.ranges == 1:
		return fmt.Sprintf("%d live records (%v)", m.count, m.first)
	}
	return fmt.Sprintf("%d live records (in %d places, the first: %v)", m.count, m.ranges, m.first)
}

// rangesByFile groups missing or duplicated offset ranges by file.
type rangesByFile []*badRanges

func (p *rangesByFile) add(file string, l LostRange) {
	i := slices.IndexFunc(*p, func(m *badRanges) bool { return m.file == file })
	if i < 0 {
		i = len(*p)
		*p = append(*p, &badRanges{file: file, first: l})
	}
	m := (*p)[i]
	m.ranges++
	m.count += l.To - l.From
}

// checkCoverage checks that each live offset is in exactly one batch.
func (c *checker) checkCoverage() error {
	if err := c.ctx.Err(); err != nil {
		return err
	}
	if c.uncovered {
		c.report.note("skipped the check for missing records: too many indexes are damaged")
		return nil
	}
	var lost, missing, twice rangesByFile
	places := 0
	place := func(l LostRange) (file string, there bool) {
		if places++; places > maxTracedRanges {
			return c.dir, true
		}
		return c.expectedFile(l)
	}
	err := walkCoverage(c.files, c.sealed, c.st,
		func(l LostRange) {
			if file, there := place(l); there {
				lost.add(file, l)
			} else {
				missing.add(file, l)
			}
		},
		func(l LostRange) {
			file, _ := place(l)
			twice.add(file, l)
		})
	c.missed = len(missing) > 0
	for _, m := range missing {
		c.report.problem(m.file, 0, "the file is missing, with %v", m)
	}
	for _, m := range lost {
		c.report.problem(m.file, 0, "missing from this file: %v", m)
	}
	for _, m := range twice {
		c.report.problem(m.file, 0, "stored in more than one batch: %v", m)
	}
	c.indexUnreadable(err)
	return nil
}

// indexUnreadable reports an error from walking the indexes, if err is not nil. Every index was
// already read once, so the disk must be the cause.
func (c *checker) indexUnreadable(err error) {
	if corrupt, is := errors.AsType[*CorruptError](err); is {
		c.report.problem(corrupt.File, corrupt.Pos, "%s", corrupt.What)
	} else if err != nil {
		c.unreadable(c.dir, 0, err)
	}
}

// expectedFile returns the file that should hold a missing offset range. It searches between the
// segments that hold the shard's neighbouring offsets, and prefers a damaged file to a missing one.
// The second result reports whether the file exists.
func (c *checker) expectedFile(l LostRange) (file string, there bool) {
	before, err := c.s.findSealed(c.sealed, l.Shard, l.From, &Buffer{})
	if err != nil {
		return c.dir, true
	}
	end := uint64(0) // the highest segment id covered so far
	if before >= 0 {
		g := c.sealed[before]
		if c.damagedFiles[g.name] || c.continues(g, l) {
			return g.name, true
		}
		end = g.header.CoversTo
	}
	var behind []*sealedSegment
	for _, g := range c.sealed[before+1:] {
		if c.damagedFiles[g.name] {
			return g.name, true
		}
		behind = append(behind, g)
		if g.index.Has(uint64(l.Shard)) {
			break
		}
	}
	for _, g := range behind {
		if g.header.ID > end+1 {
			return c.fileOf(end+1, g.header.ID)
		}
		end = g.header.CoversTo
	}
	if len(behind) > 0 && behind[len(behind)-1].index.Has(uint64(l.Shard)) {
		return behind[len(behind)-1].name, true // the file exists, but lacks the batch
	}
	return c.fileOf(end+1, end+2)
}

// continues reports whether the segment has batches of the shard after the range.
func (c *checker) continues(g *sealedSegment, l LostRange) bool {
	var cur segment.Cursor
	if g.index.Seek(&cur, cachedReader{c.files, g.name}, uint64(l.Shard), l.From) != nil {
		return true
	}
	at, err := cur.Next()
	return err == nil && at.Shard == uint64(l.Shard)
}

// fileOf returns a file name for the segment ids in [from, to), which are absent from the log, and
// reports whether such a file exists on disk.
func (c *checker) fileOf(from, to uint64) (name string, there bool) {
	for _, g := range c.found {
		if from <= g.header.ID && g.header.ID < to {
			return g.name, true
		}
	}
	return missingName(from, to, "*"), false
}
