package syscall

import (
	"runtime"
	"unsafe"
)

// Sim learns what a simulated process does to files. It is nil outside a simulation.
var Sim interface {
	Open(path string, flags int, open func() (int, error)) (int, error)
	Write(fd int, offset int64, size int) // offset is -1 for the descriptor's own
	Truncate(fd int, size int64)
	Sync(fd int)
	Close(fd int)
	Environ() (env []string, own bool)
}

// The size of every disk in a simulation, of which three quarters are free.
const simDiskBytes = 64 << 30

// simSyscall reports whether it has served the call. Arguments that are addresses of the stack
// must not move, so only calls without addresses reach Sim.
//
//go:nosplit
//go:norace
//go:nocheckptr
func simSyscall(trap, a1, a2 uintptr) (served bool, err Errno) {
	switch trap {
	case SYS_FSYNC, SYS_FDATASYNC:
		Sim.Sync(int(a1))
		return true, 0
	case SYS_FTRUNCATE:
		Sim.Truncate(int(a1), int64(a2))
	case SYS_CLOSE:
		Sim.Close(int(a1))
	case SYS_STATFS:
		_, _, err = RawSyscall(trap, a1, a2, 0)
		st := (*Statfs_t)(unsafe.Pointer(a2))
		st.Bsize, st.Frsize, st.Blocks = 4096, 4096, simDiskBytes/4096
		st.Bfree, st.Bavail = st.Blocks/4*3, st.Blocks/4*3
		return true, err
	}
	return false, 0
}

// simRefuses reports whether a call is statx, whose time of a file's creation differs in each run.
//
//go:nosplit
//go:norace
func simRefuses(trap uintptr) bool {
	return runtime.GOARCH == "amd64" && trap == 332 || runtime.GOARCH == "arm64" && trap == 291
}

func simEnviron() (env []string, own bool) {
	if Sim == nil {
		return nil, false
	}
	return Sim.Environ()
}

// simGetenv returns the last value of a variable.
func simGetenv(env []string, key string) (value string, found bool) {
	for _, pair := range env {
		if len(pair) > len(key) && pair[len(key)] == '=' && pair[:len(key)] == key {
			value, found = pair[len(key)+1:], true
		}
	}
	return value, found
}
