package logstore

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
)

// No later file vouches for the newest segment, so its loss would look like the end of the log. An
// end mark does: an empty file whose name says that a segment file exists and how large it is. The
// mark is made after the file is durable, and is removed durably before the file may go.
//
// The name ends in tmpSuffix, so a program that knows no marks removes them when it starts.
const endMarkSuffix = ".open" + tmpSuffix

type endMark struct {
	id   uint64
	size int64 // of the file until it is sealed
}

func (m endMark) name() string { return fmt.Sprintf("%016x-%d%s", m.id, m.size, endMarkSuffix) }

func parseEndMark(name string) (endMark, bool) {
	id, size, ok := parseNumberedName(name, endMarkSuffix)
	m := endMark{id, int64(size)}
	return m, ok && m.name() == name
}

func isEndMark(name string) bool {
	_, is := parseEndMark(name)
	return is
}

// endMarks are the marks of a running store.
type endMarks struct {
	mu   sync.Mutex
	list []endMark
}

// markEnd makes the mark of a new segment file. The log works without it, so a failure is only
// logged.
func (s *Store) markEnd(seg *openSegment) {
	m := endMark{seg.id, seg.capacity}
	f, err := s.fs.Create(filepath.Join(s.dir, m.name()))
	if err != nil {
		s.opts.log.Warnf("marking %s as the end of the log: %v", seg.name, err)
		return
	}
	f.Close()
	s.marks.mu.Lock()
	defer s.marks.mu.Unlock()
	s.marks.list = append(s.marks.list, m)
}

// unmark durably removes the marks of the segments with from <= id <= to.
func (s *Store) unmark(from, to uint64) error {
	s.marks.mu.Lock()
	defer s.marks.mu.Unlock()
	within := func(m endMark) bool { return from <= m.id && m.id <= to }
	if !slices.ContainsFunc(s.marks.list, within) {
		return nil
	}
	for _, m := range s.marks.list {
		if !within(m) {
			continue
		}
		if err := s.fs.Remove(filepath.Join(s.dir, m.name())); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if err := s.fs.SyncDir(s.dir); err != nil {
		return err
	}
	s.marks.list = slices.DeleteFunc(s.marks.list, within)
	return nil
}

// lostEnds compares the marks among the names with the segment files that were found. A mark does
// not count if a used segment follows, because that segment's header is the better witness.
func (r *recovery) lostEnds(names []string) (lost []Damage) {
	for _, name := range names {
		m, is := parseEndMark(name)
		followed := func(g *foundSegment) bool { return g.headErr == nil && g.header.CoversTo > m.id }
		if !is || slices.ContainsFunc(r.found, followed) {
			continue
		}
		i := slices.IndexFunc(r.found, func(g *foundSegment) bool { return g.header.CoversTo == m.id })
		if i < 0 {
			lost = append(lost, Damage{File: segmentName(m.id, 0), To: m.size,
				What: "the file is missing; it was at the end of the log and may have held confirmed messages"})
		} else if g := r.found[i]; g.index == nil && g.header.Generation == 0 && g.size < m.size {
			g.cutShort = true
			lost = append(lost, Damage{File: g.name, From: g.size, To: m.size,
				What: fmt.Sprintf("the file has %d of its %d bytes; the rest may have held confirmed messages", g.size, m.size)})
		}
	}
	return lost
}

// judgeEnd reports what the marks miss, and removes them before recovery shortens any file.
func (r *recovery) judgeEnd(names []string) error {
	for _, d := range r.lostEnds(names) {
		if err := r.drop(d); err != nil {
			return err
		}
	}
	if !slices.ContainsFunc(names, isEndMark) {
		return nil
	}
	for _, name := range names {
		if isEndMark(name) {
			if err := r.remove(name); err != nil {
				return err
			}
		}
	}
	return r.fs.SyncDir(r.dir)
}
