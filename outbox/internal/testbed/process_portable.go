//go:build !linux

package testbed

import (
	"syscall"
	"time"
)

// ownGroup gives a command a process group.
func ownGroup() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// children knows no children here. Those of PostgreSQL exit when they see that their parent has.
func children(int) []int { return nil }

// processorTime is not measured here.
func processorTime(int) time.Duration { return 0 }
