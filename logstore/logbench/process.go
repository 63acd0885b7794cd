package logbench

import (
	"time"

	"golang.org/x/sys/unix"
)

// processorTime returns this process's user and system CPU time.
func processorTime() time.Duration {
	var r unix.Rusage
	if unix.Getrusage(unix.RUSAGE_SELF, &r) != nil {
		return 0
	}
	return time.Duration(r.Utime.Nano() + r.Stime.Nano())
}
