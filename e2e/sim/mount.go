package sim

import (
	"os"
	"strings"
	"syscall"
	"time"
)

// MountFault is what is wrong with a directory that all hosts share. The zero value is none.
type MountFault struct {
	Delay time.Duration // of each open
	Hung  bool          // opens wait until the fault ends
	Full  bool          // no file can be created
}

// mount is the one directory that can have a fault.
var mount struct {
	disk
	prefix string
	isFull bool
}

// SetMount makes a shared directory slow, hung, full or sound.
func SetMount(dir string, f MountFault) {
	mu.Lock()
	defer mu.Unlock()
	mount.prefix, mount.isFull, mount.fault = dir+"/", f.Full, DiskFault{Delay: f.Delay, Hung: f.Hung}
	mount.cured.wake()
}

// watched is the one directory whose opens a test follows.
var watched struct {
	prefix string
	opened func(h *Host, name string, flags int)
}

// WatchOpens has each host but the clients' call a function when it has opened a name below a
// directory. The function may wait. It must hold no lock, because its process may be killed.
// WatchOpens is called before those hosts start.
func WatchOpens(dir string, opened func(h *Host, name string, flags int)) {
	watched.prefix, watched.opened = dir+"/", opened
}

func tellOpened(path string, flags int) {
	name, isBelow := strings.CutPrefix(path, watched.prefix)
	if !isBelow || watched.opened == nil {
		return
	}
	mu.Lock()
	p := caller()
	mu.Unlock()
	if p != nil && p.host != &clients {
		watched.opened(p.host, name, flags)
	}
}

// reachMount lets an open meet the fault of the mount. The caller has mu.
func reachMount(path string, flags int) error {
	if mount.prefix == "" || !strings.HasPrefix(path, mount.prefix) {
		return nil
	}
	mount.wait(0)
	if mount.isFull && flags&os.O_CREATE != 0 {
		return syscall.ENOSPC
	}
	return nil
}
