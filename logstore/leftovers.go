package logstore

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"
)

// A file that could not be removed is a leftover. The cleaner tries again until it is gone. Some
// leftovers block the creation of new files of the same kind.

// fileKind determines which new files a leftover blocks.
type fileKind int

const (
	// harmless files only take space.
	harmless fileKind = iota
	// These kinds block the next rewrite or checkpoint, so that retries cannot fill the disk.
	unfinishedCopy
	checkpointFile
	// orphanCopy is a complete rewritten segment that was never added to the log. Recovery could
	// mistake it for the replacement of a later, overlapping rewrite.
	orphanCopy
	// unusedSegment has no header. Recovery accepts such a file only after the last used segment.
	unusedSegment
)

type leftover struct {
	name   string
	kind   fileKind
	remove func() error
}

// leftovers are the files that the store has yet to remove. The zero value has none.
type leftovers struct {
	// removing serializes removals, so that a retry cannot delete a new file that reuses the name.
	removing sync.Mutex
	retryAt  time.Time

	mu    sync.Mutex
	files []*leftover
	// generation exceeds the generation of every segment file that could not be removed. Recovery
	// discards such a file only if its replacement has a higher generation.
	generation uint32
}

// removeFile removes a file of the store's directory. The cleaner retries if that fails.
func (s *Store) removeFile(name string, kind fileKind) error {
	return s.leftovers.remove(name, kind, func() error { return s.removeIfExists(name) })
}

// remove calls the given removal function, and schedules a retry if it fails.
func (l *leftovers) remove(name string, kind fileKind, remove func() error) error {
	err := remove()
	if err != nil {
		l.add(name, kind, remove)
	}
	return err
}

func (l *leftovers) add(name string, kind fileKind, remove func() error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.files = append(l.files, &leftover{name, kind, remove})
}

// clear removes all leftovers of one kind. It must succeed before another such file is created.
func (l *leftovers) clear(kind fileKind) error {
	if !l.has(kind) {
		return nil // do not wait for removals of other kinds
	}
	_, err := l.removeAll(kind.matches)
	return err
}

func (k fileKind) matches(f *leftover) bool { return f.kind == k }

func (l *leftovers) has(kind fileKind) bool { return len(l.find(kind.matches)) > 0 }

// retry tries to remove all leftovers, at most once per failurePause, and returns the removed
// names. Only the cleaner calls it.
func (l *leftovers) retry(now time.Time) []string {
	if now.Before(l.retryAt) {
		return nil
	}
	l.retryAt = now.Add(failurePause)
	gone, _ := l.removeAll(func(*leftover) bool { return true }) // failures were already reported
	return gone
}

func (l *leftovers) find(match func(*leftover) bool) []*leftover {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(l.files), func(f *leftover) bool { return !match(f) })
}

func (l *leftovers) removeAll(match func(*leftover) bool) (gone []string, failed error) {
	l.removing.Lock()
	defer l.removing.Unlock()
	for _, f := range l.find(match) {
		if err := f.remove(); err != nil {
			failed = cmp.Or(failed, fmt.Errorf("removing %s: %w", f.name, err))
			continue
		}
		gone = append(gone, f.name)
		l.mu.Lock()
		l.files = slices.DeleteFunc(l.files, func(other *leftover) bool { return other == f })
		l.mu.Unlock()
	}
	return gone, failed
}

// noteGeneration records the generation of an obsolete segment file that may still be on disk.
func (l *leftovers) noteGeneration(generation uint32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.generation = max(l.generation, generation+1)
}

// leastGeneration returns the lowest generation that a new copy may have.
func (l *leftovers) leastGeneration() uint32 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.generation
}
