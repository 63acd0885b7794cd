package logstore

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

// CheckUnlocked fails with vfs.ErrLocked if a store has the directory open. It makes the directory
// if there is none.
func CheckUnlocked(dir string) error {
	r, err := lockRestore(nil, dir)
	if err != nil {
		return err
	}
	return r.lock.Close()
}

// CheckHoldsLog returns an error if dir contains no log. It creates no files.
func CheckHoldsLog(dir string) error { return holdsLog(vfs.OS, dir) }

// removeIfExists removes a file of the store's directory. A missing file is not an error.
func (s *Store) removeIfExists(name string) error {
	if err := s.fs.Remove(filepath.Join(s.dir, name)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// removeDurably is removeIfExists for a file that must not come back after a crash.
func (s *Store) removeDurably(name string) error {
	if err := s.removeIfExists(name); err != nil {
		return err
	}
	return s.fs.SyncDir(s.dir)
}

// allocated returns the disk space allocated to a file in the store's directory, or 0 on error.
func (s *Store) allocated(name string) int64 {
	info, err := s.fs.Stat(filepath.Join(s.dir, name))
	if err != nil {
		return 0
	}
	return info.Allocated
}
