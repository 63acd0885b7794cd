//go:build !linux || portable

package harness

import "errors"

func (*sickDisk) start(func() (*process, error)) (*process, error) {
	return nil, errors.New("only Linux lets a process hold up the system calls of its child")
}
