//go:build linux && !portable

package harness

import (
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// inSpace calls f on a thread in the named network namespace. Sockets that f opens stay there.
func inSpace(name string, f func()) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread() // A thread that ended would take the brokers with it that it started.
	home, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return err
	}
	defer home.Close() // nothing was written
	space, err := os.Open("/var/run/netns/" + name)
	if err != nil {
		return err
	}
	defer space.Close() // nothing was written

	// Entering the own namespace first proves that the thread may return.
	for _, to := range []*os.File{home, space} {
		if err := unix.Setns(int(to.Fd()), unix.CLONE_NEWNET); err != nil {
			return err
		}
	}
	f()
	if err := unix.Setns(int(home.Fd()), unix.CLONE_NEWNET); err != nil {
		panic("a thread is caught in a network namespace: " + err.Error())
	}
	return nil
}
