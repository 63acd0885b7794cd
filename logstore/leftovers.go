package logstore

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"
)

// A file that could not be removed is a leftover. The cleaner tries again until it is gone. Some
// leftovers keep new files of their kind from being made.

// fileKind says what must wait for a leftover.
type fileKind int

const (
	// harmless files only take space.
	harmless fileKind = iota
	// A segment's copy and a checkpoint wait for the one before, or attempts would fill the disk.
	unfinishedCopy
	checkpointFile
	// orphanCopy is a complete copy that is not in the log. If a later copy overlapped it, a start
	// could take the later one for replaced.
	orphanCopy
	// unusedSegment has no header. A start accepts that only after the last used segment.
	unusedSegment
)

type leftover struct {
	name   string
	kind   fileKind
	remove func() error
}

// leftovers are the files that the store has yet to remove. The zero value has none.
type leftovers struct {
	// removing is held while leftovers are removed, so none is removed after its name is used again.
	removing sync.Mutex
	retryAt  time.Time

	mu    sync.Mutex
	files []*leftover
	// generation is above that of every segment file whose removal has failed. A start takes such
	// a file for replaced only if the copy that covers its id has a higher generation.
	generation uint32
}

// removeFile removes a file of the store's directory, now or later.
func (s *Store) removeFile(name string, kind fileKind) error {
	return s.leftovers.remove(name, kind, func() error { return s.removeIfThere(name) })
}

// remove calls a function that removes a file, and remembers it if it fails.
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

// clear must succeed before another file of the kind is made.
func (l *leftovers) clear(kind fileKind) error {
	if !l.has(kind) {
		return nil // without waiting for the removal of others
	}
	_, err := l.removeAll(kind.matches)
	return err
}

func (k fileKind) matches(f *leftover) bool { return f.kind == k }

func (l *leftovers) has(kind fileKind) bool { return len(l.find(kind.matches)) > 0 }

// retry tries all leftovers if that is due, and returns the names of those that are gone now. Only
// the cleaner calls it.
func (l *leftovers) retry(now time.Time) []string {
	if now.Before(l.retryAt) {
		return nil
	}
	l.retryAt = now.Add(failurePause)
	gone, _ := l.removeAll(func(*leftover) bool { return true }) // each first failure was reported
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

// noteGeneration is told of a segment file that has left the log and may stay on the disk.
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
