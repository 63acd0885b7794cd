// Package dryfs is a copy-on-write file system for dry runs. It reads real files and keeps all
// changes in memory. A log opened on it recovers normally without modifying its directory, which
// may be mounted read-only.
//
// Memory usage depends on the number of pages written, not on file sizes.
package dryfs

import (
	"errors"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

// FS is a file with its changes. Each byte comes from a written page if there is one, otherwise
// from the real file if it is below fromOrigin, and is otherwise zero.
type FS struct {
	mu      sync.Mutex
	changed map[string]*content // by clean path; nil for a file that was removed
}

func New() *FS { return &FS{changed: map[string]*content{}} }

// find returns the content of a file. The caller holds the lock.
func (f *FS) find(op, name string) (*content, error) {
	if c, isChanged := f.changed[filepath.Clean(name)]; c != nil {
		return c, nil
	} else if isChanged {
		return nil, &fs.PathError{Op: op, Path: name, Err: fs.ErrNotExist}
	}
	info, err := vfs.OS.Stat(name)
	if err != nil {
		return nil, err
	}
	c := &content{origin: name, fromOrigin: info.Size, size: info.Size}
	f.changed[filepath.Clean(name)] = c // all handles must share it
	return c, nil
}

// Create implements vfs.FS.
func (f *FS) Create(name string) (vfs.File, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if _, err := f.find("create", name); err == nil {
		return nil, &fs.PathError{Op: "create", Path: name, Err: fs.ErrExist}
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	c := &content{}
	f.changed[filepath.Clean(name)] = c
	return c.open()
}

// Open implements vfs.FS.
func (f *FS) Open(name string) (vfs.File, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	c, err := f.find("open", name)
	if err != nil {
		return nil, err
	}
	return c.open()
}

// OpenWrite implements vfs.FS.
func (f *FS) OpenWrite(name string) (vfs.File, error) { return f.Open(name) }

// Remove implements vfs.FS.
func (f *FS) Remove(name string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	_, err := f.find("remove", name)
	if err == nil {
		f.changed[filepath.Clean(name)] = nil
	}
	return err
}

// Rename implements vfs.FS.
func (f *FS) Rename(old, new string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	c, err := f.find("rename", old)
	if err == nil {
		f.changed[filepath.Clean(old)] = nil
		f.changed[filepath.Clean(new)] = c
	}
	return err
}

// List implements vfs.FS.
func (f *FS) List(dir string) ([]string, error) {
	names, err := vfs.OS.List(dir)
	if err != nil {
		return nil, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	names = slices.DeleteFunc(names, func(name string) bool {
		_, isChanged := f.changed[filepath.Join(dir, name)]
		return isChanged
	})
	for path, c := range f.changed {
		if c != nil && filepath.Dir(path) == filepath.Clean(dir) {
			names = append(names, filepath.Base(path))
		}
	}
	slices.Sort(names)
	return names, nil
}

// Stat implements vfs.FS.
func (f *FS) Stat(name string) (vfs.Info, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	c, err := f.find("stat", name)
	if err != nil {
		return vfs.Info{}, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.origin != "" && c.pages == nil && c.size == c.fromOrigin {
		if info, err := vfs.OS.Stat(c.origin); err != nil || info.Size == c.size {
			return info, err // only the OS knows about sparse regions
		}
	}
	return vfs.Info{Size: c.size, Allocated: c.size}, nil
}

// MkdirAll implements vfs.FS for a directory that exists.
func (f *FS) MkdirAll(dir string) error {
	_, err := os.Stat(dir)
	return err
}

// SyncDir implements vfs.FS.
func (f *FS) SyncDir(string) error { return nil }

// Free implements vfs.FS. A dry run needs no disk space.
func (f *FS) Free(string) (int64, error) { return math.MaxInt64 / 4, nil }

// Lock implements vfs.FS with the real lock, which keeps a broker from starting. It does not create
// a missing lock file, because nobody can hold that lock.
func (f *FS) Lock(name string) (io.Closer, error) {
	file, err := os.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return io.NopCloser(nil), nil
	} else if err != nil {
		return nil, err
	}
	err = unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EBADF) { // NFS gives a reader only a shared lock
		err = unix.Flock(int(file.Fd()), unix.LOCK_SH|unix.LOCK_NB)
	}
	if err == nil {
		return lock{file}, nil
	}
	file.Close() // nothing was written
	if errors.Is(err, unix.EWOULDBLOCK) {
		err = vfs.ErrLocked
	}
	return nil, &fs.PathError{Op: "lock", Path: name, Err: err}
}

type lock struct{ file *os.File }

// Close unlocks first, because a child process shares the lock between its fork and its exec.
func (l lock) Close() error {
	return errors.Join(unix.Flock(int(l.file.Fd()), unix.LOCK_UN), l.file.Close())
}
