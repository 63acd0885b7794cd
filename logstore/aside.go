package logstore

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

// movingSuffix is the suffix of a marker file that exists while the log is being moved. The rest of
// the marker's name is the destination folder.
const movingSuffix = ".moving"

// SetAside is like Abandon, but moves the log's files to dir/folder, where Open can still open
// them. After a crash, the next Abandon or Restore finishes the move.
func SetAside(fsys vfs.FS, dir, folder string) error {
	r, err := lockRestore(fsys, dir)
	if err != nil {
		return err
	}
	if err = r.mark(folder + movingSuffix); err == nil {
		err = r.begin()
	}
	return errors.Join(err, r.lock.Close())
}

// mark durably creates an empty marker file.
func (r *Restoring) mark(name string) error {
	f, err := r.fs.Create(filepath.Join(r.dir, name))
	if err == nil {
		err = errors.Join(f.Sync(), f.Close())
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return r.fs.SyncDir(r.dir)
}

// finishMoves completes each move for which SetAside has left a marker file.
func (r *Restoring) finishMoves() error {
	names, err := r.fs.List(r.dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if folder, is := strings.CutSuffix(name, movingSuffix); is {
			if err := r.moveLog(filepath.Join(r.dir, folder)); err != nil {
				return fmt.Errorf("moving the old log in %s to a subfolder: %w", r.dir, err)
			}
		}
	}
	return nil
}

// moveLog moves the log's files to a folder, and then removes the marker file.
func (r *Restoring) moveLog(to string) error {
	names, err := r.fs.List(r.dir)
	if err = errors.Join(err, r.fs.MkdirAll(to)); err != nil {
		return err
	}
	for _, name := range names {
		if !isLogFile(name) {
			continue
		}
		if err := r.fs.Rename(filepath.Join(r.dir, name), filepath.Join(to, name)); err != nil {
			return err
		}
	}
	for _, dir := range []string{to, r.dir} {
		if err := r.fs.SyncDir(dir); err != nil {
			return err
		}
	}
	return r.fs.Remove(to + movingSuffix)
}
