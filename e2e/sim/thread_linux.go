//go:build !portable

package sim

import "syscall"

// endsWithThisThread keeps a child from outliving a test that is killed.
func endsWithThisThread() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}
