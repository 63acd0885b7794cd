//go:build linux && !portable

package harness

import (
	"fmt"
	"runtime"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A seccomp filter makes the kernel ask this process before it carries out a node's sync or write.
// Unlike a tracer, it costs the other calls nothing. See seccomp_unotify(2).

// notification and verdict are struct seccomp_notif and struct seccomp_notif_resp.
type notification struct {
	id   uint64
	_    [2]uint32
	call int32
	_    uint32
	_    [7]uint64
}

type verdict struct {
	id    uint64
	_     int64
	_     int32
	flags uint32
}

// start starts a process whose disk this is. The child inherits the filter from a thread that does
// nothing else, and that ends after the child.
func (d *sickDisk) start(start func() (*process, error)) (p *process, err error) {
	started := make(chan struct{})
	go func() {
		runtime.LockOSThread()
		var listener int
		if listener, err = filterDiskCalls(); err != nil {
			close(started)
			return
		}
		defer unix.Close(listener)
		p, err = start()
		child := p
		close(started)
		if child != nil {
			d.serve(listener, child)
		}
	}()
	<-started
	return p, err
}

// filterDiskCalls installs the filter on the calling thread, and returns the file that it notifies.
// NATS writes some files with O_SYNC, so opening such a file counts as a sync.
func filterDiskCalls() (listener int, err error) {
	const (
		load       = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS
		ifEqual    = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
		ifSet      = unix.BPF_JMP | unix.BPF_JSET | unix.BPF_K
		call, flag = 0, 32 // offsets in struct seccomp_data, on a little-endian machine
	)
	program := []unix.SockFilter{
		{Code: load, K: call},
		{Code: ifEqual, K: unix.SYS_FSYNC, Jt: 7},
		{Code: ifEqual, K: unix.SYS_FDATASYNC, Jt: 6},
		{Code: ifEqual, K: unix.SYS_PWRITE64, Jt: 5},
		{Code: ifEqual, K: unix.SYS_UNLINKAT, Jt: 4},
		{Code: ifEqual, K: unix.SYS_OPENAT, Jf: 2},
		{Code: load, K: flag},
		{Code: ifSet, K: unix.O_DSYNC, Jt: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return 0, fmt.Errorf("preparing a seccomp filter: %w", err)
	}
	filter := unix.SockFprog{Len: uint16(len(program)), Filter: &program[0]}
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER,
		unix.SECCOMP_FILTER_FLAG_NEW_LISTENER, uintptr(unsafe.Pointer(&filter)))
	if errno != 0 {
		return 0, fmt.Errorf("installing a seccomp filter: %w", errno)
	}
	return int(fd), nil
}

// serve lets the calls of a process go on, at once or late, until the process has ended.
func (d *sickDisk) serve(listener int, p *process) {
	var held sync.WaitGroup
	defer held.Wait()
	for !p.ended() {
		if ready, _ := unix.Poll([]unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}}, 100); ready <= 0 {
			continue
		}
		var n notification
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(listener), unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&n))); errno != 0 {
			continue // a signal has interrupted the call, which then comes again
		}
		ill := d.holds(n.call != unix.SYS_PWRITE64 && n.call != unix.SYS_UNLINKAT)
		if ill == nil {
			letGoOn(listener, n.id)
			continue
		}
		held.Go(func() {
			ill.wait(p.done)
			letGoOn(listener, n.id)
		})
	}
}

// holds returns the illness that a call must wait for, or nil.
func (d *sickDisk) holds(isSync bool) *illness {
	d.mu.Lock()
	defer d.mu.Unlock()
	if ill := d.illness; ill != nil && (isSync || ill.writes) {
		return ill
	}
	return nil
}

// wait returns when a call may go on, or its process has ended.
func (ill *illness) wait(ended <-chan struct{}) {
	var served <-chan time.Time
	if ill.delay > 0 {
		served = time.After(ill.delay)
	}
	select {
	case <-served:
	case <-ill.cured:
	case <-ended:
	}
}

func letGoOn(listener int, id uint64) {
	v := verdict{id: id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
	for { // any other error means that the call was interrupted
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(listener), unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&v))); errno != unix.EINTR {
			return
		}
	}
}
