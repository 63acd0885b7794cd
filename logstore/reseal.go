package logstore

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/polylog-broker/polylog/logstore/segment"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// verifyRecentIndex reports whether the segment's index can be trusted. If the previous process may
// have crashed while writing it, the trailer can be on disk without the other sectors. Such an
// index is verified and synced first.
func (r *recovery) verifyRecentIndex(i int, g *foundSegment) (sound bool, err error) {
	if g.index == nil || g.headErr != nil {
		return false, nil
	}
	if g.header.Generation > 0 || !r.mayBeUnsynced(i) {
		return true, nil
	}
	f, err := r.fs.OpenWrite(filepath.Join(r.dir, g.name))
	if err != nil {
		return false, err
	}
	defer f.Close()
	if err := g.index.VerifyBlocks(f); errors.Is(err, segment.ErrBadIndex) {
		return false, nil
	} else if err != nil {
		return false, fmt.Errorf("reading the index of %s: %w", g.name, err)
	}
	if err := f.Sync(); err != nil {
		return false, fmt.Errorf("syncing %s: %w", g.name, err)
	}
	return true, nil
}

// mayBeUnsynced reports whether the segment's index may have been unsynced when the process exited.
// Each segment is sealed while the next is written, so this applies only to the last two used
// segments.
func (r *recovery) mayBeUnsynced(i int) bool {
	used := 0
	for _, g := range r.found[i+1:] {
		if g.headErr == nil {
			used++
		}
	}
	return used <= 1
}

// sealFound seals the scanned segment. It cuts off the bytes after the last entry and writes the
// index there, unless the segment has a valid index already.
func (r *recovery) sealFound(g *foundSegment, f io.ReaderAt, sc *segment.Scanner, c *collected) error {
	r.lastSeq = max(r.lastSeq, c.lastSeq, g.header.LastSeq)
	if c.dropped {
		c.good = append(c.good, Range{From: int64(c.runFrom), To: int64(sc.Pos())})
		return r.rewriteGood(g, f, c)
	}
	firstSeq, lastSeq := c.firstSeq, c.lastSeq
	if g.index != nil {
		firstSeq, lastSeq = g.index.FirstSeq, g.index.LastSeq
		if g.indexErr = g.index.Verify(f, g.size, c.locs); g.indexErr == nil {
			r.keep(g)
			return nil
		} else if !errors.Is(g.indexErr, segment.ErrBadIndex) {
			return fmt.Errorf("reading the index of %s: %w", g.name, g.indexErr)
		}
	}
	if sc.Pos() == segment.HeaderSize {
		return r.remove(g.name) // nothing in it was ever confirmed
	}
	if errors.Is(g.indexErr, segment.ErrBadIndex) {
		r.RebuiltIndexes = append(r.RebuiltIndexes, g.name)
	}
	w, err := r.fs.OpenWrite(filepath.Join(r.dir, g.name))
	if err != nil {
		return err
	}
	defer w.Close()
	idx, sealed := segment.BuildIndex(c.locs, sc.Pos(), firstSeq, lastSeq)
	if err := writeIndex(w, idx, sc.Pos()); err != nil {
		return fmt.Errorf("writing the index of %s: %w", g.name, err)
	}
	g.index, g.size = sealed, int64(sc.Pos())+int64(len(idx))
	r.keep(g)
	return nil
}

// writeIndex seals a file whose entries end at pos, and is safe against a crash at any point. It
// truncates first, so that stale bytes cannot be mistaken for entries, and syncs the index before
// writing the trailer.
func writeIndex(w vfs.File, idx []byte, pos uint32) error {
	if err := w.Truncate(int64(pos)); err != nil {
		return err
	}
	trailer := len(idx) - segment.TrailerSize
	if _, err := w.WriteAt(idx[:trailer], int64(pos)); err != nil {
		return err
	}
	if err := w.Sync(); err != nil {
		return err
	}
	if _, err := w.WriteAt(idx[trailer:], int64(pos)+int64(trailer)); err != nil {
		return err
	}
	return w.Sync()
}
