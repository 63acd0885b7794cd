package logstore

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/polylog-broker/polylog/logstore/internal/machine"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/segment"
)

// segmentScan holds the state of checking one segment file.
type segmentScan struct {
	c                 *checker
	i                 int // index in checker.found
	g                 *foundSegment
	f                 io.ReaderAt
	sc                *segment.Scanner
	locs              []segment.Loc
	firstSeq, lastSeq uint64 // firstSeq starts at 0, lastSeq at the preceding entry
	damaged           bool   // the header or an entry is corrupt
	reindex           bool   // the index is missing, or cannot be relied upon
	reported          int64  // bytes already reported as progress
}

// checkSegment verifies one segment file and replays the entries that are not applied yet.
func (c *checker) checkSegment(i int, g *foundSegment) error {
	if err := c.ctx.Err(); err != nil {
		return err
	}
	if g.headErr != nil {
		unused, err := c.checkBadHeader(i, g)
		if unused || err != nil {
			return err
		}
	} else {
		c.checkChain(i, g)
	}
	f, err := c.fs.Open(filepath.Join(c.dir, g.name))
	if err != nil {
		c.unreadable(g.name, 0, err)
		return nil
	}
	defer f.Close()
	end := g.entriesEnd()
	s := &segmentScan{
		c: c, i: i, g: g, f: f, sc: segment.NewScanner(f, g.header.Salt, segment.HeaderSize, end),
		lastSeq: c.lastSeq, damaged: g.headErr != nil,
	}
	if errors.Is(g.indexErr, segment.ErrNotSealed) {
		if err := segment.DamagedTrailer(f, g.size); err != nil {
			g.indexErr = err
		}
	}
	if err := s.scan(end); err != nil {
		return err
	}
	s.sortLocs()
	s.checkIndex()
	c.lastSeq = max(c.lastSeq, s.lastSeq, g.header.LastSeq)
	r := c.report
	r.Segments++
	r.Format = max(r.Format, g.header.Version())
	r.SegmentBytes += g.size
	if g.index != nil {
		r.Sealed++
		c.lastSeq = max(c.lastSeq, g.index.LastSeq)
	} else {
		r.Unsealed++
	}
	if s.damaged {
		c.damagedFiles[g.name] = true
	}
	if s.damaged || s.reindex || g.index == nil {
		s.indexInMemory()
	} else {
		c.keep(g)
	}
	c.addProgress(g.size - s.reported)
	return nil
}

// checkBadHeader classifies a file without a valid header as either unused or damaged.
func (c *checker) checkBadHeader(i int, g *foundSegment) (unused bool, err error) {
	unused, err = c.neverUsed(i, g)
	if err != nil {
		c.unreadable(g.name, 0, err)
		return true, nil
	}
	if unused && g.cutShort {
		return true, nil // already reported as a problem
	}
	if unused {
		c.report.Unused++
		c.report.note("%s was preallocated and holds no confirmed writes; the next start removes it", g.name)
		c.addProgress(g.size)
		return true, nil
	}
	c.report.problem(g.name, 0, "%v", g.headErr)
	g.guessHeader(c.lastSeq)
	return false, nil
}

// checkChain checks that the segment follows the previous one. Files whose entries the older
// checkpoint covers may be missing, because cleaning removes them.
func (c *checker) checkChain(i int, g *foundSegment) {
	prev, known := g.header.PrevSeq, max(c.completeFrom, c.lastSeq)
	switch {
	case prev < c.lastSeq:
		c.report.problem(g.name, 0, "the segment follows entry %d, but the previous segment ends with entry %d", prev, c.lastSeq)
	case prev > known:
		if name := c.missingBefore(i); name != "" {
			c.report.problem(name, 0, "the file is missing: %s follows entry %d, but the earlier files end at entry %d", g.name, prev, known)
		} else if i == 0 || !c.damagedFiles[c.found[i-1].name] {
			c.report.problem(g.name, 0, "the segment follows entry %d, but the earlier files end at entry %d: the end of a segment is missing", prev, known)
		}
	}
	if prev > max(c.lastSeq, c.st.Seq) {
		c.replayed.gap = true
	}
	if g.header.Generation == 0 || g.header.LastSeq <= c.st.Seq {
		return
	}
	why := fmt.Sprintf("%s was cleaned up to entry %d", g.name, g.header.LastSeq)
	if g.header.LastSeq > c.CheckpointSeq {
		c.report.problem(g.name, 0, "the segment was cleaned up to entry %d, but the newest good checkpoint ends at %d: a checkpoint is lost", g.header.LastSeq, c.CheckpointSeq)
	}
	c.interrupt(why)
}

// checkEnd reports a problem if the log ends before its newest checkpoint.
func (c *checker) checkEnd() {
	n := len(c.found)
	if !c.endsEarly() || c.missed || n > 0 && c.damagedFiles[c.found[n-1].name] {
		return // the log is complete, or the cause was already reported
	}
	c.report.problem(c.dir, 0, "%s", c.endMissing())
}

// missingBefore names the files that are missing just before segment i, or returns "".
func (c *checker) missingBefore(i int) string {
	from := uint64(1)
	if i > 0 {
		from = c.found[i-1].header.CoversTo + 1
	}
	return missingName(from, c.found[i].header.ID, "0") // too recent to have been rewritten
}

// missingName describes the file names of the segment ids in [from, to), or returns "".
func missingName(from, to uint64, generation string) string {
	if from >= to {
		return ""
	}
	first, last := fmt.Sprintf("%016x-%s%s", from, generation, segmentSuffix), fmt.Sprintf("%016x-%s%s", to-1, generation, segmentSuffix)
	if first == last {
		return first
	}
	return first + " to " + last
}

// scan reads all entries. It classifies invalid data by the same rules as recovery.
func (s *segmentScan) scan(end int64) error {
	for {
		bad, err := s.entries()
		if err != nil {
			return err
		}
		if errors.Is(bad, errUnreadable) {
			return nil
		}
		if bad == nil && s.g.index != nil {
			return nil
		}
		verdict, err := s.c.judge(s.i, s.g, s.sc.Pos(), s.lastSeq, bad)
		if err != nil {
			s.unreadable(err)
			return nil
		}
		if verdict == nil {
			if s.g.index == nil {
				s.noteTail(bad, end)
			}
			return nil
		}
		s.c.report.problem(verdict.File, verdict.Pos, "%s", verdict.What)
		s.noteGap()
		found, err := s.g.resync(s.sc, s.lastSeq)
		if err != nil {
			s.unreadable(err)
			return nil
		}
		if !found {
			return nil
		}
	}
}

// errUnreadable replaces a read error that is already in the report.
var errUnreadable = errors.New("disk read error")

// noteGap remembers that entries are lost. Entries that the state already has do not matter to the
// replay.
func (s *segmentScan) noteGap() {
	s.damaged = true
	if x := s.g.index; x == nil || x.LastSeq > s.c.st.Seq {
		s.c.replayed.gap = true
	}
}

func (s *segmentScan) unreadable(err error) {
	s.noteGap()
	s.c.unreadable(s.g.name, int64(s.sc.Pos()), err)
}

// entries verifies entries up to the first invalid one. bad is nil if it reaches the end.
func (s *segmentScan) entries() (bad error, err error) {
	c, g := s.c, s.g
	for {
		if n := int64(s.sc.Pos()) - s.reported; n >= progressBytes {
			if err := c.ctx.Err(); err != nil {
				return nil, err
			}
			c.addProgress(n)
			s.reported += n
		}
		pos := s.sc.Pos()
		e, err := s.sc.Next()
		switch {
		case err == io.EOF || errors.Is(err, segment.ErrNoEntry):
			if g.index != nil && err != io.EOF {
				return err, nil
			}
			return nil, nil
		case errors.Is(err, segment.ErrBadEntry):
			return err, nil
		case err != nil:
			s.unreadable(err)
			return errUnreadable, nil
		}
		if c.ops, err = decodeEntry(&e, c.ops[:0]); err == nil {
			err = s.checkOrder(&e)
		}
		if isStagedReadError(err) {
			s.unreadable(err)
			return errUnreadable, nil
		}
		if err != nil {
			s.sc.Rewind(pos)
			return err, nil
		}
		if e.Kind == segment.KindTxn {
			if err := c.replayChecked(g, &e); err != nil {
				return nil, err
			}
			if s.firstSeq == 0 {
				s.firstSeq = e.Seq
			}
			s.lastSeq = max(s.lastSeq, e.Seq)
		}
		s.checkBatches(&e)
		s.locs = appendLocs(s.locs, c.ops)
	}
}

// checkOrder returns an error if an entry is not allowed at its position in the segment.
func (s *segmentScan) checkOrder(e *segment.Entry) error {
	switch {
	case e.Kind == segment.KindKept && s.g.header.Generation == 0:
		return fmt.Errorf("unexpected rewritten entry in a segment that was never cleaned")
	case e.Kind == segment.KindTxn && s.g.header.Generation == 0 && s.lastSeq != 0 && e.Seq <= s.lastSeq:
		return fmt.Errorf("entry %d follows entry %d", e.Seq, s.lastSeq)
	}
	return nil
}

// checkBatches walks the records of an entry's batches.
func (s *segmentScan) checkBatches(e *segment.Entry) {
	r := s.c.report
	if e.Kind == segment.KindStaged {
		if !s.g.header.Staged && s.g.headErr == nil {
			r.problem(s.g.name, int64(e.Pos), "staged data is not allowed in format version %d", s.g.header.Version())
		}
		return
	}
	r.Entries++
	for i := range s.c.ops {
		o := &s.c.ops[i]
		if o.Kind != machine.OpAppend {
			if e.Kind == segment.KindKept {
				r.problem(s.g.name, int64(e.Pos), "unexpected operation kind %d in a rewritten entry", o.Kind)
			}
			continue
		}
		r.Batches++
		r.Records += int64(o.Batch.Count())
		if o.Shared {
			if !s.g.header.Shares && s.g.headErr == nil {
				r.problem(s.g.name, int64(e.Pos), "shard %d shares a batch in a file of format version 1", o.Shard)
			}
			continue // the records were read for the first shard
		}
		if o.Batch.IsRemoteRef() {
			if !s.g.header.RemoteRefs && s.g.headErr == nil {
				r.problem(s.g.name, int64(e.Pos), "shard %d has a stub in a file of format version %d", o.Shard, s.g.header.Version())
			}
			continue
		}
		err := o.Batch.Validate(record.Limits{})
		switch {
		case errors.Is(err, record.ErrTooLarge):
			r.note("%s at position %d: the records were not checked: %v", s.g.name, o.pos, err)
		case err != nil:
			r.problem(s.g.name, int64(o.pos), "the batch at offset %d of shard %d has a valid checksum, but its records cannot be read: %v", o.base, o.Shard, err)
		}
	}
}

// noteTail adds a note about the end of an unsealed file to the report.
func (s *segmentScan) noteTail(bad error, end int64) {
	r, pos := s.c.report, int64(s.sc.Pos())
	switch {
	case errors.Is(s.g.indexErr, segment.ErrBadIndex) || s.g.cutShort:
		// Already reported as a problem.
	case bad == nil || pos >= end:
		r.note("%s is not sealed: the process that wrote it did not shut down cleanly; the next start seals it", s.g.name)
	default:
		r.note("%s is not sealed, and the data after position %d was never confirmed (%v); the next start truncates and seals the file", s.g.name, pos, bad)
	}
}
