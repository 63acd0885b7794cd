//go:build !linux || portable

package sim

import "syscall"

// endsWithThisThread asks for nothing, because only Linux can end a child with its parent.
func endsWithThisThread() *syscall.SysProcAttr { return nil }
