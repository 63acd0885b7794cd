package logstore

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
)

// An end mark is an empty file whose name records a segment's id and size. It lets recovery detect
// the loss of the newest segment, which would otherwise look like the end of the log. The mark is
// created once the segment file is durable, and is durably removed before that file is.
//
// The name ends in tmpSuffix, so older releases remove end marks at startup.
const endMarkSuffix = ".open" + tmpSuffix

type endMark struct {
	id   uint64
	size int64 // file size before sealing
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

// endMarks tracks the end mark files that the store has created.
type endMarks struct {
	mu   sync.Mutex
	list []endMark
}

// markEnd creates the end mark for a new segment file. The log works without it, so a failure is
// only logged.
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

// lostEnds returns the segment files that are missing or truncated according to the end marks in
// names. It ignores a mark if a later segment is in use, because that segment's header is better
// evidence.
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

// checkEndMarks reports missing or truncated final segments. It then removes the end marks, before
// recovery truncates any file.
func (r *recovery) checkEndMarks(names []string) error {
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
