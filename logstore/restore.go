package logstore

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/polylog-broker/polylog/logstore/datadir"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// restoringName is the marker file of a restore in progress. It is removed last, so that Open never
// mistakes a partial copy for a complete one.
const restoringName = datadir.Restoring

const (
	maxRestoredSegment = 2 << 30
	maxRestoredFile    = 1 << 40
)

// Restoring fills an empty directory with the files of a snapshot. Call Create for each file, write
// its bytes in any order, and then call Finish. Its methods may be called from several goroutines.
// It holds the directory's lock until Finish succeeds or Abort.
//
// Finish verifies only the checkpoint and the headers, so that Open works. Verify reads every byte.
type Restoring struct {
	fs   vfs.FS
	dir  string
	lock io.Closer

	mu    sync.Mutex
	files []*restored
	over  bool
}

type restored struct {
	path string
	name string
	size int64

	mu   sync.Mutex
	f    vfs.File // nil once the file is complete, synced and closed
	have []Range  // byte ranges written, sorted and merged
}

// Restore begins to fill a directory, which is made if it is not there. It removes the remains of
// an unfinished restore. If the directory holds a log, it returns a *HoldsLogError.
func Restore(fsys vfs.FS, dir string) (*Restoring, error) {
	r, err := lockRestore(fsys, dir)
	if err != nil {
		return nil, err
	}
	unfinished, err := Unfinished(r.fs, dir)
	if err == nil && !unfinished && holdsLog(r.fs, dir) == nil {
		err = &HoldsLogError{dir}
	}
	if err == nil {
		err = r.begin()
	}
	if err != nil {
		return nil, errors.Join(err, r.lock.Close())
	}
	return r, nil
}

// Abandon permanently deletes the log in dir, so that a copy of another store can replace it. Open
// then fails with an *UnfinishedRestoreError until a restore finishes.
func Abandon(fsys vfs.FS, dir string) error {
	r, err := lockRestore(fsys, dir)
	if err != nil {
		return err
	}
	return errors.Join(r.begin(), r.lock.Close())
}

// Unfinished reports whether the directory is waiting for a restore: the last one was not finished,
// or its log was abandoned.
func Unfinished(fsys vfs.FS, dir string) (bool, error) {
	if fsys == nil {
		fsys = vfs.OS
	}
	_, err := fsys.Stat(filepath.Join(dir, restoringName))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

func lockRestore(fsys vfs.FS, dir string) (*Restoring, error) {
	if fsys == nil {
		fsys = vfs.OS
	}
	if err := fsys.MkdirAll(dir); err != nil {
		return nil, fmt.Errorf("creating the log directory: %w", err)
	}
	lock, err := fsys.Lock(filepath.Join(dir, lockName))
	if errors.Is(err, vfs.ErrLocked) {
		return nil, fmt.Errorf("%s is in use: %w; close its store first", dir, err)
	}
	if err != nil {
		return nil, fmt.Errorf("locking %s: %w", dir, err)
	}
	return &Restoring{fs: fsys, dir: dir, lock: lock}, nil
}

// begin durably marks the directory as being restored, and then removes the old log.
func (r *Restoring) begin() error {
	if err := r.mark(restoringName); err != nil {
		return fmt.Errorf("marking %s for the restore: %w", r.dir, err)
	}
	if err := r.finishMoves(); err != nil {
		return err
	}
	return r.wipe()
}

// wipe removes all files of a log.
func (r *Restoring) wipe() error {
	names, err := r.fs.List(r.dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		isScratch := strings.HasSuffix(name, tmpSuffix) || strings.HasSuffix(name, spareSuffix) || name == cleaningReserveName
		if !isLogFile(name) && !isScratch {
			continue
		}
		if err := r.fs.Remove(filepath.Join(r.dir, name)); err != nil {
			return fmt.Errorf("emptying %s: %w", r.dir, err)
		}
	}
	return r.fs.SyncDir(r.dir)
}

// isLogFile reports whether this is the name of a segment or a checkpoint.
func isLogFile(name string) bool {
	_, _, isSegment := parseSegmentName(name)
	_, isCheckpoint := parseCheckpointName(name)
	return isSegment || isCheckpoint
}

// Create makes a file of the snapshot, with disk space for its size, and returns its index for
// WriteAt. The name comes from another node, so only segment and checkpoint names are accepted.
func (r *Restoring) Create(name string, size int64) (file int, err error) {
	_, isCheckpoint := parseCheckpointName(name)
	switch {
	case !isLogFile(name):
		return 0, &InvalidError{fmt.Sprintf("%q is not the name of a segment or a checkpoint", name)}
	case size < 1 || size > maxRestoredFile || !isCheckpoint && size > maxRestoredSegment:
		return 0, &InvalidError{fmt.Sprintf("%s has invalid size %d; the limit is %d for a segment and %d for a checkpoint", name, size, int64(maxRestoredSegment), int64(maxRestoredFile))}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.over {
		return 0, fs.ErrClosed
	}
	w := &restored{path: filepath.Join(r.dir, name), name: name, size: size}
	if w.f, err = r.fs.Create(w.path); err != nil {
		return 0, err
	}
	if err := w.f.Preallocate(size); err != nil {
		return 0, errors.Join(err, w.f.Close(), r.fs.Remove(w.path))
	}
	r.files = append(r.files, w)
	return len(r.files) - 1, nil
}

// WriteAt writes a part of a file. It skips a part that was written already, so the caller may send
// a part again. A complete file is synced and closed.
func (r *Restoring) WriteAt(file int, p []byte, off int64) (int, error) {
	r.mu.Lock()
	if r.over {
		r.mu.Unlock()
		return 0, fs.ErrClosed
	}
	w := r.files[file]
	r.mu.Unlock()
	w.mu.Lock()
	defer w.mu.Unlock()
	part := Range{From: off, To: off + int64(len(p))}
	switch {
	case off < 0 || part.To > w.size:
		return 0, &InvalidError{fmt.Sprintf("cannot write bytes %d to %d of %s: the file has %d bytes", part.From, part.To, w.name, w.size)}
	case len(p) == 0 || slices.ContainsFunc(w.have, func(h Range) bool { return h.From <= part.From && part.To <= h.To }):
		return len(p), nil
	case w.f == nil:
		return 0, fs.ErrClosed
	}
	if n, err := w.f.WriteAt(p, off); err != nil {
		return n, err
	}
	w.have = addRange(w.have, part)
	if w.isWhole() {
		return len(p), w.settle()
	}
	return len(p), nil
}

// addRange inserts a range into a sorted set, merging ranges that overlap or are adjacent.
func addRange(set []Range, add Range) []Range {
	from := slices.IndexFunc(set, func(r Range) bool { return r.To >= add.From })
	if from < 0 {
		return append(set, add)
	}
	to := from
	for ; to < len(set) && set[to].From <= add.To; to++ {
		add.From, add.To = min(add.From, set[to].From), max(add.To, set[to].To)
	}
	return slices.Replace(set, from, to, add)
}

func (w *restored) isWhole() bool { return len(w.have) == 1 && w.have[0] == Range{From: 0, To: w.size} }

// settle syncs and closes a complete file. Retrying a failed sync is unsafe, so the file must then
// be received again.
func (w *restored) settle() error {
	err := w.f.Sync()
	if err != nil {
		w.have = nil
		return err
	}
	err = w.f.Close()
	w.f = nil
	return err
}

// Finish turns the directory into a store that Open can open. After an error the caller can still
// write the missing parts, or give up with Abort.
func (r *Restoring) Finish() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.over {
		return fs.ErrClosed
	}
	if _, _, err := r.verify(); err != nil {
		return fmt.Errorf("restoring %s: %w", r.dir, err)
	}
	err := r.fs.SyncDir(r.dir)
	if err == nil {
		if err = r.fs.Remove(filepath.Join(r.dir, restoringName)); errors.Is(err, fs.ErrNotExist) {
			err = nil // an earlier Finish already removed the marker
		}
	}
	if err == nil {
		err = r.fs.SyncDir(r.dir)
	}
	if err != nil {
		return fmt.Errorf("restoring %s: %w", r.dir, err)
	}
	r.over = true
	return r.lock.Close()
}

// verify checks that all files are complete, and that Open can start from them. It returns the
// checkpoint's state and the segments.
func (r *Restoring) verify() (st *state, found []*foundSegment, err error) {
	var names []string
	checkpoints := 0
	for _, w := range r.files {
		w.mu.Lock()
		whole := w.f == nil && w.isWhole()
		w.mu.Unlock()
		if !whole {
			return nil, nil, &InvalidError{fmt.Sprintf("%s is incomplete; write all of its %d bytes", w.name, w.size)}
		}
		names = append(names, w.name)
		id, is := parseCheckpointName(w.name)
		if !is {
			continue
		}
		checkpoints++
		if st, _, err = openCheckpoint(r.fs, r.dir, id); errors.Is(err, errBadCheckpoint) {
			return nil, nil, &CorruptError{File: w.name, What: err.Error()}
		} else if err != nil {
			return nil, nil, err
		}
	}
	if checkpoints != 1 {
		return nil, nil, &InvalidError{fmt.Sprintf("received %d checkpoints, but a snapshot must have exactly one", checkpoints)}
	}
	slices.Sort(names)
	found, err = findSegments(r.fs, r.dir, names)
	if err != nil {
		return nil, nil, err
	}
	for i, g := range found {
		if g.headErr != nil {
			return nil, nil, &CorruptError{File: g.name, What: g.headErr.Error()}
		}
		// The last two segments may have been unsealed when the snapshot was taken.
		if g.indexErr != nil && (g.header.Generation > 0 || i < len(found)-2) {
			return nil, nil, &CorruptError{File: g.name, Pos: g.entriesEnd(), What: g.indexErr.Error()}
		}
	}
	return st, found, nil
}

// Abort deletes the received files. The directory cannot be opened until another restore finishes.
func (r *Restoring) Abort() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.over {
		return nil
	}
	r.over = true
	var errs []error
	for _, w := range r.files {
		w.mu.Lock()
		if w.f != nil {
			errs = append(errs, w.f.Close())
			w.f = nil
		}
		w.mu.Unlock()
	}
	// begin also recreates the marker, which a failed Finish may have removed.
	return errors.Join(append(errs, r.begin(), r.lock.Close())...)
}
