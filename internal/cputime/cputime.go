// Package cputime reads the CPU clock of this process, which other processes do not advance.
package cputime

import (
	"syscall"
	"time"
)

// Used returns the user and system CPU time that this process has used.
func Used() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // it fails only for invalid arguments
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
