package logstore

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/polylog-broker/polylog/internal/errtype"
)

// healWait is how long a read waits for a damaged file to be repaired.
const healWait = 10 * time.Second

// damagedFiles are the files in which a read, the scrub or the cleaner has found damage that is not
// healed yet. Live records that no file holds are listed under the name of the directory.
type damagedFiles struct {
	mu    sync.Mutex
	files map[string]*damagedFile
	count atomic.Int64 // len(files)
}

type damagedFile struct {
	cause *CorruptError
	tried chan struct{} // closed after the first repair attempt
	// failed is set if the last repair attempt failed. damagedFiles.mu guards it.
	failed bool

	// The cleaner goroutine owns the remaining fields.
	pause time.Duration // backoff before the next attempt
	next  time.Time
	live  uint64 // the segment's live offsets at the last attempt
}

// undecodableError wraps the *CorruptError for a batch with a valid checksum but undecodable
// records. The batch was stored that way, so no other node has a better copy.
type undecodableError struct{ error }

func (e undecodableError) Unwrap() error { return e.error }

// unreadable wraps a read error in a *CorruptError if it indicates data loss on disk. Other errors
// are returned unchanged.
func unreadable(file string, pos int64, err error) error {
	if errors.Is(err, syscall.EIO) || errors.Is(err, fs.ErrNotExist) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: %w", &CorruptError{File: file, Pos: pos, What: "the file cannot be read"}, err)
	}
	return err
}

// noteDamage schedules a repair of the file named by a *CorruptError. It returns nil for other
// errors.
func (s *Store) noteDamage(err error) *damagedFile {
	cause, is := errors.AsType[*CorruptError](err)
	if !is || errtype.Is[undecodableError](err) {
		return nil
	}
	d := &s.damaged
	d.mu.Lock()
	defer d.mu.Unlock()
	if f := d.files[cause.File]; f != nil {
		return f
	}
	if d.files == nil {
		d.files = map[string]*damagedFile{}
	}
	f := &damagedFile{cause: cause, tried: make(chan struct{})}
	d.files[cause.File] = f
	d.count.Add(1)
	s.opts.log.Errorf("the log is damaged: %v", err)
	s.cleaner.wake()
	return f
}

// awaitHealing schedules a repair if err is a *CorruptError, and reports whether the repair
// succeeded within healWait.
func (s *Store) awaitHealing(err error) bool {
	f := s.noteDamage(err)
	if f == nil {
		return false
	}
	limit := time.NewTimer(healWait)
	defer limit.Stop()
	select {
	case <-f.tried:
	case <-limit.C:
		return false
	case <-s.closing:
		return false
	}
	s.damaged.mu.Lock()
	defer s.damaged.mu.Unlock()
	return !f.failed
}

func (d *damagedFiles) has(name string) bool {
	if d.count.Load() == 0 {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.files[name] != nil
}

// all returns the files in the order of their names.
func (d *damagedFiles) all() (list []*damagedFile) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(d.files)) {
		list = append(list, d.files[name])
	}
	return list
}

// settle records the outcome of an attempt to heal a file, and reports whether it was the first.
func (d *damagedFiles) settle(f *damagedFile, healed bool) (first bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if first = !f.failed; first {
		close(f.tried)
	}
	f.failed = !healed
	if healed {
		delete(d.files, f.cause.File)
		d.count.Add(-1)
	}
	return first
}

// Damage returns a *CorruptError if the log has damage that the store has failed to heal, or else
// nil. The store keeps trying, and forgets damage to records once they are deleted.
func (s *Store) Damage() error {
	if s.damaged.count.Load() == 0 {
		return nil
	}
	files := s.damaged.all()
	s.damaged.mu.Lock()
	defer s.damaged.mu.Unlock()
	for _, f := range files {
		if f.failed {
			return f.cause
		}
	}
	return nil
}

// Suspect tells the store that a copy of one of its files was found damaged. The store verifies the
// file and heals it. It ignores a name that is not that of a segment or a checkpoint.
func (s *Store) Suspect(file string) {
	if isLogFile(file) {
		s.noteDamage(&CorruptError{File: file, What: "a copy of the file was found damaged"})
	}
}
