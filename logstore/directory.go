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

// CheckHoldsLog returns why a directory is not that of a log. It creates nothing.
func CheckHoldsLog(dir string) error { return holdsLog(vfs.OS, dir) }

// removeIfThere removes a file of the store's directory. A missing file is not an error.
func (s *Store) removeIfThere(name string) error {
	if err := s.fs.Remove(filepath.Join(s.dir, name)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// removeDurably is removeIfThere for a file that must not come back after a crash.
func (s *Store) removeDurably(name string) error {
	if err := s.removeIfThere(name); err != nil {
		return err
	}
	return s.fs.SyncDir(s.dir)
}

// allocated returns how much of the disk a file of the store's directory takes, or 0.
func (s *Store) allocated(name string) int64 {
	info, err := s.fs.Stat(filepath.Join(s.dir, name))
	if err != nil {
		return 0
	}
	return info.Allocated
}
