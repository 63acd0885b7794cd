package vfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// OS is the file system of the operating system. Files and directories that it makes are for their
// owner only.
var OS FS = osFS{}

const (
	fileMode = 0o600
	dirMode  = 0o700
)

type osFS struct{}

func (osFS) Create(name string) (File, error) {
	return openOS(name, os.O_RDWR|os.O_CREATE|os.O_EXCL)
}

func (osFS) Open(name string) (File, error) { return openOS(name, os.O_RDONLY) }

func (osFS) OpenWrite(name string) (File, error) { return openOS(name, os.O_RDWR) }

func openOS(name string, flag int) (File, error) {
	f, err := os.OpenFile(name, flag, fileMode)
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

func (osFS) Remove(name string) error { return os.Remove(name) }

func (osFS) Rename(old, new string) error { return os.Rename(old, new) }

func (osFS) List(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir) // sorted by name
	if err != nil {
		return nil, err
	}
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = e.Name()
	}
	return names, nil
}

// MkdirAll syncs each new directory's parent before creating the next level. After a crash, only
// the deepest existing directory can therefore be unsynced, so MkdirAll always syncs that
// directory's parent too.
func (s osFS) MkdirAll(dir string) error {
	dir = filepath.Clean(dir)
	info, err := os.Stat(dir)
	switch {
	case err == nil && !info.IsDir():
		return &fs.PathError{Op: "mkdir", Path: dir, Err: unix.ENOTDIR}
	case err == nil:
		err = s.SyncDir(filepath.Dir(dir))
		if errors.Is(err, fs.ErrPermission) {
			return nil // we would not have created dir in an unreadable parent
		}
		return err
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	parent := filepath.Dir(dir)
	if err := s.MkdirAll(parent); err != nil {
		return err
	}
	if err := os.Mkdir(dir, dirMode); err != nil {
		// Another caller may have made the directory first. Its parent is synced all the same, because
		// that caller may not have done so yet.
		if info, statErr := os.Stat(dir); statErr != nil || !info.IsDir() {
			return err
		}
	}
	return s.SyncDir(parent)
}

func (osFS) SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	if err := d.Sync(); err != nil {
		d.Close()
		return err
	}
	return d.Close()
}

func (osFS) Stat(name string) (Info, error) {
	var st unix.Stat_t
	if err := retry(func() error { return unix.Stat(name, &st) }); err != nil {
		return Info{}, &fs.PathError{Op: "stat", Path: name, Err: err}
	}
	// st_blocks counts 512 bytes whatever the block size is.
	return Info{Size: st.Size, Allocated: st.Blocks * 512}, nil
}

func (osFS) Lock(name string) (io.Closer, error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, fileMode)
	if err != nil {
		return nil, err
	}
	err = control(f, func(fd int) error { return unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB) })
	if err == nil {
		return osLock{f}, nil
	}
	f.Close()
	if errors.Is(err, unix.EWOULDBLOCK) {
		err = ErrLocked
	}
	return nil, &fs.PathError{Op: "lock", Path: name, Err: err}
}

type osLock struct{ f *os.File }

// Close unlocks first. A child process shares the lock between its fork and its exec, and closing
// the file alone would leave the lock to that child until the exec.
func (l osLock) Close() error {
	err := control(l.f, func(fd int) error { return unix.Flock(fd, unix.LOCK_UN) })
	return errors.Join(err, l.f.Close())
}

func (osFS) Free(dir string) (int64, error) {
	var st unix.Statfs_t
	if err := retry(func() error { return unix.Statfs(dir, &st) }); err != nil {
		return 0, &fs.PathError{Op: "statfs", Path: dir, Err: err}
	}
	// On FreeBSD, Bavail is negative when the superuser's reserve is in use.
	return max(int64(st.Bavail), 0) * availableUnit(&st), nil
}

type osFile struct{ f *os.File }

func (o osFile) ReadAt(p []byte, off int64) (int, error) { return o.f.ReadAt(p, off) }

// writeStride is the most that one system call writes. For writes of 2 MiB or more, Linux uses huge
// pages in the page cache, which cost far more CPU: 1.3 s per GB instead of 0.25 s, on ext4 with
// Linux 6.18.
const writeStride = 512 << 10

func (o osFile) WriteAt(p []byte, off int64) (n int, err error) {
	for {
		stride := p[n:]
		if len(stride) > writeStride {
			stride = stride[:writeStride]
		}
		m, err := o.f.WriteAt(stride, off+int64(n))
		if n += m; err != nil || n == len(p) {
			return n, err
		}
	}
}

func (o osFile) Close() error { return o.f.Close() }

func (o osFile) Truncate(size int64) error { return o.f.Truncate(size) }

func (o osFile) Size() (int64, error) {
	info, err := o.f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

func (o osFile) Preallocate(size int64) error {
	if size < 0 {
		return &fs.PathError{Op: "fallocate", Path: o.f.Name(), Err: unix.EINVAL}
	}
	before, err := o.Size()
	if err != nil || size == 0 {
		return err
	}
	if err = o.reserve(before, size); err == nil {
		return nil
	}
	// A failed allocation may have partly extended the file.
	if after, sizeErr := o.Size(); sizeErr == nil && after > before {
		if err := o.f.Truncate(before); err != nil {
			return fmt.Errorf("undoing a failed preallocation: %w", err)
		}
	}
	if IsNoSpace(err) {
		err = fmt.Errorf("%w: %w", ErrNoSpace, err)
	}
	return pathError("fallocate", o.f, err)
}

// control calls f with the file's descriptor, which stays open meanwhile. It retries on EINTR.
func control(file *os.File, f func(fd int) error) error {
	conn, err := file.SyscallConn()
	if err != nil {
		return err
	}
	var callErr error
	if conn.Control(func(fd uintptr) { callErr = retry(func() error { return f(int(fd)) }) }) != nil {
		return fs.ErrClosed // Control fails only for a closed file, but with an internal error
	}
	return callErr
}

func retry(f func() error) error {
	for {
		if err := f(); err != unix.EINTR {
			return err
		}
	}
}

// pathError adds the operation and path to err, unless it already has them.
func pathError(op string, f *os.File, err error) error {
	if _, ok := errors.AsType[*fs.PathError](err); ok {
		return err
	}
	return &fs.PathError{Op: op, Path: f.Name(), Err: err}
}
