//go:build linux && !portable

package syncgate

import (
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Gate holds each sync of this process and its children for the current delay.
type Gate struct {
	listener uintptr
	delay    atomic.Int64 // a time.Duration

	mu     sync.Mutex
	counts map[int]int64 // by process group
}

// The kernel's struct seccomp_notif and struct seccomp_notif_resp.
type (
	syncCall struct {
		id        uint64
		thread, _ uint32
		_         [64]byte // struct seccomp_data
	}
	syncAnswer struct {
		id    uint64
		_     int64
		_     int32
		flags uint32
	}
)

// Open installs the filter, which stays until this process ends.
var Open = sync.OnceValues(func() (*Gate, error) {
	const isCall = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the call's number
		{Code: isCall, K: unix.SYS_FSYNC, Jt: 2},
		{Code: isCall, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	// All threads get the filter, because any of them may start a broker. A signal must not restart a
	// call that waits, which would count twice.
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV |
		unix.SECCOMP_FILTER_FLAG_TSYNC | unix.SECCOMP_FILTER_FLAG_TSYNC_ESRCH
	runtime.LockOSThread() // both calls must be made by one thread
	defer runtime.UnlockOSThread()
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return nil, fmt.Errorf("giving up new privileges, as a seccomp filter needs: %w", err)
	}
	listener, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return nil, fmt.Errorf("installing the seccomp filter that delays syncs, which needs Linux 5.19: %w", errno)
	}
	g := &Gate{listener: listener, counts: map[int]int64{}}
	go g.serve()
	return g, nil
})

func (g *Gate) serve() {
	for {
		var call syncCall
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, g.listener, unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&call)))
		if errno == unix.EINTR || errno == unix.ENOENT { // ENOENT: a signal has interrupted the caller
			continue
		} else if errno != 0 {
			panic(fmt.Sprintf("receiving a sync: %v", errno)) // every broker would hang
		}
		if group, err := unix.Getpgid(int(call.thread)); err == nil {
			g.mu.Lock()
			g.counts[group]++
			g.mu.Unlock()
		}
		if delay := g.delay.Load(); delay > 0 {
			go g.resume(call.id, delay)
		} else {
			g.resume(call.id, 0)
		}
	}
}

// resume lets a sync go on. It sleeps in the kernel, because Go's timers are late by up to a
// millisecond.
func (g *Gate) resume(id uint64, delay int64) {
	for rest := unix.NsecToTimespec(delay); delay > 0 && unix.Nanosleep(&rest, &rest) == unix.EINTR; {
	}
	answer := syncAnswer{id: id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
	for errno := unix.EINTR; errno == unix.EINTR; { // another error means that the caller was killed
		_, _, errno = unix.Syscall(unix.SYS_IOCTL, g.listener, unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&answer)))
	}
}

// Slow makes each sync from now on take so much longer.
func (g *Gate) Slow(delay time.Duration) { g.delay.Store(int64(delay)) }

// Syncs returns how many syncs the processes of some process groups have begun.
func (g *Gate) Syncs(groups ...int) (n int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, group := range groups {
		n += g.counts[group]
	}
	return n
}
