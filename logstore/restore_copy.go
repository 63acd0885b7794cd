package logstore

import (
	"errors"
	"io"
	"path/filepath"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

// RestoreCopy prepares a directory as Restore does, and lets fill copy the files of a closed log
// into it. fill must sync what it writes. The directory cannot be opened until fill has succeeded.
func RestoreCopy(dir string, fill func() error) (err error) {
	r, err := Restore(nil, dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.lock.Close()) }()
	if err := fill(); err != nil {
		return err
	}
	if err := r.fs.Remove(filepath.Join(dir, restoringName)); err != nil {
		return err
	}
	return r.fs.SyncDir(dir)
}

// HoldsNoData reports whether a file of a log's directory is only a lock or reserved space, which a
// copy of the log does not need.
func HoldsNoData(name string) bool {
	return name == lockName || name == reserveName || name == cleaningReserveName || filepath.Ext(name) == spareSuffix
}

// Lock takes the lock of a log's directory without opening the log.
func Lock(fsys vfs.FS, dir string) (io.Closer, error) { return fsys.Lock(filepath.Join(dir, lockName)) }
