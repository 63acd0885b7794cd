package sim

import (
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// disk is the state of a host's disk. A change to a file's bytes or size is durable after a sync
// of the file. Names are durable at once; the log's tests on vfs.Mem cover the other case.
type disk struct {
	fault  DiskFault
	cured  signal
	opened signal // a file, for writing
	dirty  []*dirtyFile
	synced time.Time // the latest start of a completed sync
}

// DiskFault is what is wrong with a disk. The zero value is a sound disk.
type DiskFault struct {
	Delay  time.Duration // of each sync
	Hung   bool          // syncs wait until the fault ends
	Writes bool          // writes are delayed or wait too
	// ReadOnly makes writes fail, as on a file system that has met an error. A file that has refused
	// one stays so until it is opened again.
	ReadOnly bool
}

// SetDisk makes the host's disk slow, hung, read-only or sound.
func (h *Host) SetDisk(f DiskFault) {
	mu.Lock()
	defer mu.Unlock()
	h.fault = f
	h.cured.wake()
}

// NextFile returns a channel that is closed when the host next opens a file for writing.
func (h *Host) NextFile() <-chan struct{} {
	mu.Lock()
	defer mu.Unlock()
	return h.opened.next()
}

// HasSyncedSince reports whether the host has completed a sync that started at or after t. If not,
// nothing that the host has written since t is durable.
func (h *Host) HasSyncedSince(t time.Time) bool {
	mu.Lock()
	defer mu.Unlock()
	return !h.synced.Before(t)
}

// wait lets an operation take its time. The caller has mu, which is released meanwhile.
func (d *disk) wait(takes time.Duration) {
	for until := time.Now().Add(takes + d.fault.Delay); !isPast(until); {
		d.cured.await(until)
	}
	for d.fault.Hung {
		d.cured.await(time.Time{})
	}
}

// dirtyFile is a file with changes that are not durable, oldest first.
type dirtyFile struct {
	inode   uint64
	fd      int // of its own, which follows the file through renames
	changes []change
	synced  int // changes so far that have become durable
}

// change holds what is needed to undo a write or a truncation.
type change struct {
	offset, size int64 // size is the file's before the change
	old          []byte
}

// descriptor is a file that a process has open.
type descriptor struct {
	process *Process
	flags   int
}

// descriptors are those of all hosts but the clients', by number.
var descriptors = map[int]descriptor{}

// files intercepts the file operations of package syscall. Its methods use package unix, which
// bypasses this hook except in Close, Ftruncate and the syncs.
type files struct{}

func (f files) Open(path string, flags int, open func() (int, error)) (int, error) {
	fd, err := f.open(path, flags, open)
	if err == nil {
		tellOpened(path, flags)
	}
	return fd, err
}

func (files) open(path string, flags int, open func() (int, error)) (int, error) {
	mu.Lock()
	defer mu.Unlock()
	p := caller()
	if p == nil || p.host == &clients {
		return open()
	}
	if err := reachMount(path, flags); err != nil {
		return -1, err
	}
	if flags&(os.O_WRONLY|os.O_RDWR) != 0 {
		if p.host.fault.ReadOnly {
			return -1, unix.EROFS
		}
		if p.host.fault.Writes {
			p.host.wait(0)
		}
		p.host.opened.wake()
	}
	var st unix.Stat_t
	if flags&os.O_TRUNC != 0 && unix.Stat(path, &st) == nil {
		p.host.note(path, &st, 0, st.Size)
	}
	fd, err := open()
	if err == nil {
		descriptors[fd] = descriptor{p, flags}
	}
	return fd, err
}

// Write takes no lock for the standard streams. A process could be stopped while it waits for one,
// and would keep the lock of os.Stdout from all others.
func (f files) Write(fd int, offset int64, size int) {
	if fd > unix.Stderr && f.change(fd, offset, int64(size)) {
		f.Sync(fd)
	}
}

func (f files) Truncate(fd int, size int64) { f.change(fd, size, 1<<62) }

// change notes a change that is about to be made. If the file is open with O_SYNC, the change
// will be durable, and the caller must sync first.
func (files) change(fd int, offset, size int64) (isSync bool) {
	mu.Lock()
	defer mu.Unlock()
	d, known := descriptors[fd]
	if !known {
		return false
	}
	h, path := d.process.host, fmt.Sprint("/proc/self/fd/", fd)
	if h.fault.Writes {
		h.wait(0)
	}
	if h.fault.ReadOnly {
		reading := must(unix.Open(path, os.O_RDONLY|unix.O_CLOEXEC, 0))
		must(0, unix.Dup2(reading, fd))
		unix.RawSyscall(unix.SYS_CLOSE, uintptr(reading), 0, 0) // Close would wait for mu
		return false
	}
	var st unix.Stat_t
	if isSync = d.flags&os.O_SYNC != 0; isSync || unix.Fstat(fd, &st) != nil {
		return isSync
	}
	if offset < 0 && d.flags&os.O_APPEND != 0 {
		offset = st.Size
	} else if offset < 0 {
		offset = must(unix.Seek(fd, 0, io.SeekCurrent))
	}
	h.note(path, &st, offset, size)
	return false
}

// note keeps the bytes of a file that a change will replace.
func (d *disk) note(path string, st *unix.Stat_t, offset, size int64) {
	if st.Mode&unix.S_IFMT != unix.S_IFREG {
		return
	}
	f := d.dirtyFile(st.Ino)
	if f == nil {
		f = &dirtyFile{inode: st.Ino, fd: must(unix.Open(path, os.O_RDWR|unix.O_CLOEXEC, 0))}
		d.dirty = append(d.dirty, f)
	}
	old := make([]byte, max(0, min(size, st.Size-offset)))
	if len(old) > 0 {
		must(unix.Pread(f.fd, old, offset))
	}
	f.changes = append(f.changes, change{offset, st.Size, old})
}

func (d *disk) dirtyFile(inode uint64) *dirtyFile {
	if at := slices.IndexFunc(d.dirty, func(f *dirtyFile) bool { return f.inode == inode }); at >= 0 {
		return d.dirty[at]
	}
	return nil
}

// Sync takes time, and then makes the changes durable that were made before it began.
func (files) Sync(fd int) {
	for _, own := range syncFile(fd) {
		unix.Close(own)
	}
	noteSync(fd)
}

// syncFile returns the descriptors of the files that are no longer dirty.
func syncFile(fd int) (done []int) {
	mu.Lock()
	defer mu.Unlock()
	h := caller().host
	var st unix.Stat_t
	unix.Fstat(fd, &st) // package os has made sure that the file is open
	f, covered := h.dirtyFile(st.Ino), 0
	if f != nil {
		covered = f.synced + len(f.changes)
	}
	began := time.Now()
	h.wait(syncTime())
	if began.After(h.synced) {
		h.synced = began
	}
	if f != nil && covered > f.synced {
		f.changes, f.synced = f.changes[covered-f.synced:], covered
	}
	h.dirty = slices.DeleteFunc(h.dirty, func(f *dirtyFile) bool {
		// Only a sync of a directory looks for removed files, because that takes a call for each.
		var own unix.Stat_t
		isDone := len(f.changes) == 0 || st.Mode&unix.S_IFMT == unix.S_IFDIR && unix.Fstat(f.fd, &own) == nil && own.Nlink == 0
		if isDone {
			done = append(done, f.fd)
		}
		return isDone
	})
	return done
}

func (files) Close(fd int) {
	mu.Lock()
	defer mu.Unlock()
	forget(fd)
}

// forget is called before a descriptor is closed. The caller has mu.
func forget(fd int) {
	if descriptors[fd].flags&(os.O_WRONLY|os.O_RDWR) != 0 {
		stamp(fd)
	}
	delete(descriptors, fd)
}

// stamp gives a file the simulated time, because the kernel has given it the real one.
func stamp(fd int) {
	now := unix.NsecToTimeval(time.Now().UnixNano())
	unix.Futimes(fd, []unix.Timeval{now, now}) // a device or a pipe may refuse
}

// loseWrites undoes all changes, or the latest ones.
func (f *dirtyFile) loseWrites() {
	kept := 0
	if rand.IntN(2) == 0 {
		kept = rand.IntN(len(f.changes) + 1)
	}
	for _, c := range slices.Backward(f.changes[kept:]) {
		if len(c.old) > 0 {
			must(unix.Pwrite(f.fd, c.old, c.offset))
		}
		must(0, unix.Ftruncate(f.fd, c.size))
	}
	stamp(f.fd)
	unix.Close(f.fd)
}

// nothing is an open file without content.
var nothing = -1

// closeFiles releases the files and locks of a process that has ended. Their numbers stay taken,
// because a finalizer may still close them. The caller has mu.
func closeFiles(p *Process) {
	if nothing < 0 {
		nothing = must(unix.Open(os.DevNull, os.O_RDONLY|unix.O_CLOEXEC, 0))
	}
	for fd, d := range descriptors {
		if d.process == p {
			forget(fd)
			must(0, unix.Dup2(nothing, fd))
		}
	}
}

// must stops a simulation whose own files fail, because its verdict would mean nothing.
func must[T any](v T, err error) T {
	if err != nil {
		panic("simulated disk: " + err.Error())
	}
	return v
}
