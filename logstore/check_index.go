package logstore

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/polylog-broker/polylog/logstore/segment"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// sortLocs sorts the batches in index order. It reports and drops overlapping batches, which an
// index cannot represent.
func (s *segmentScan) sortLocs() {
	slices.SortFunc(s.locs, func(a, b segment.Loc) int {
		return cmp.Or(cmp.Compare(a.Shard, b.Shard), cmp.Compare(a.Base, b.Base), cmp.Compare(a.Pos, b.Pos))
	})
	kept := s.locs[:0]
	for _, l := range s.locs {
		if n := len(kept); n > 0 && kept[n-1].Shard == l.Shard && l.Base < kept[n-1].End() {
			s.c.report.problem(s.g.name, int64(l.Pos), "the batch at offset %d of shard %d overlaps the batch at position %d", l.Base, l.Shard, kept[n-1].Pos)
			s.damaged = true
			continue
		}
		kept = append(kept, l)
	}
	s.locs = kept
}

// checkIndex verifies the file's index against its entries.
func (s *segmentScan) checkIndex() {
	g := s.g
	switch {
	case g.index == nil:
		if errors.Is(g.indexErr, segment.ErrBadIndex) {
			s.badIndex(g.indexErr)
		}
	case s.damaged:
		// The index cannot be compared with entries that are lost, but its own damage is still reported.
		if err := g.index.VerifyBlocks(s.f); err != nil {
			s.badIndex(err)
		}
	default:
		if err := g.index.Verify(s.f, g.size, s.locs); err != nil {
			s.badIndex(err)
			return
		}
		s.checkSeqs()
	}
}

// checkSeqs checks the sequence numbers in the trailer. Batches that cleaning has kept no longer
// have a sequence number.
func (s *segmentScan) checkSeqs() {
	g, x := s.g, s.g.index
	pos := g.size - segment.TrailerSize
	switch {
	case g.header.Generation > 0 && (x.LastSeq != g.header.LastSeq || x.FirstSeq > x.LastSeq):
		s.c.report.problem(g.name, pos, "the trailer says entries %d to %d, but the header ends at entry %d", x.FirstSeq, x.LastSeq, g.header.LastSeq)
	case g.header.Generation == 0 && (x.FirstSeq != s.firstSeq || x.LastSeq != s.lastSeq):
		s.c.report.problem(g.name, pos, "the trailer says entries %d to %d, but the file has entries %d to %d", x.FirstSeq, x.LastSeq, s.firstSeq, s.lastSeq)
	}
}

// badIndex reports a damaged index, unless a crash interrupted writing it.
func (s *segmentScan) badIndex(err error) {
	g := s.g
	pos, what := int64(s.sc.Pos()), err.Error()
	if at, is := errors.AsType[*segment.IndexError](err); is {
		pos, what = at.Pos, at.What
	}
	switch {
	case !errors.Is(err, segment.ErrBadIndex):
		s.c.unreadable(g.name, pos, err)
	case s.isTornIndex():
		s.c.report.note("the index of %s was being written when the process ended; the next start writes it again", g.name)
	default:
		s.c.report.problem(g.name, pos, "the index does not match the entries: %s", what)
	}
	s.reindex = true
}

// sectorSize is the unit that a disk writes atomically.
const sectorSize = 512

// isTornIndex reports whether a power loss interrupted writing the index. In that case, every
// sector is either correct or still zero from preallocation.
func (s *segmentScan) isTornIndex() bool {
	pos := s.sc.Pos()
	if s.damaged || s.g.header.Generation > 0 || !s.c.mayBeUnsynced(s.i) {
		return false
	}
	want, _ := segment.BuildIndex(s.locs, pos, s.firstSeq, s.lastSeq)
	if s.g.size != int64(pos)+int64(len(want)) {
		return false
	}
	got := make([]byte, len(want))
	if err := segment.ReadFull(s.f, got, int64(pos)); err != nil {
		return false
	}
	for at := 0; at < len(want); {
		n := min(len(want)-at, sectorSize-(int(pos)+at)%sectorSize)
		piece := got[at : at+n]
		if !slices.Equal(piece, want[at:at+n]) && slices.ContainsFunc(piece, func(b byte) bool { return b != 0 }) {
			return false
		}
		at += n
	}
	return true
}

// maxRebuilt bounds the bytes of the indexes that a check rebuilds. That is enough for the segments
// that a crash leaves unsealed, and for fifty million batches in damaged files.
const maxRebuilt = 512 << 20

// indexInMemory adds the segment to the log with an index rebuilt from its entries. It is used when
// the stored index is missing, is damaged or refers to lost entries.
func (s *segmentScan) indexInMemory() {
	c, g := s.c, s.g
	pos := s.sc.Pos()
	for i := range s.locs {
		pos = max(pos, s.locs[i].Pos+s.locs[i].Size)
	}
	idx, sealed := segment.BuildIndex(s.locs, pos, s.firstSeq, s.lastSeq)
	if c.rebuilt += int64(len(idx)); c.rebuilt > maxRebuilt {
		c.uncovered = true
		return
	}
	c.files.adopt(g.name, indexFile{at: int64(pos), idx: idx})
	c.sealed = append(c.sealed, &sealedSegment{header: g.header, name: g.name, size: g.size, index: sealed})
}

// indexFile serves a rebuilt index from memory, as if it were part of the segment file.
type indexFile struct {
	vfs.File // always nil
	at       int64
	idx      []byte
}

func (f indexFile) ReadAt(p []byte, pos int64) (int, error) {
	if pos < f.at || pos > f.at+int64(len(f.idx)) {
		return 0, fmt.Errorf("position %d is not in the index", pos)
	}
	n := copy(p, f.idx[pos-f.at:])
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (f indexFile) Close() error { return nil }
