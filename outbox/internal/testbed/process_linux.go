package testbed

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// ownGroup gives a command a process group, and has the kernel kill it when this process ends. The
// group is also a session, as for a daemon: Erlang yields the processor so often that RabbitMQ
// takes minutes to start if it shares a session with busy processes.
func ownGroup() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
}

// children returns the ids of the children of a process.
func children(pid int) (ids []int) {
	list, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/children", pid, pid))
	for field := range strings.FieldsSeq(string(list)) {
		if id, err := strconv.Atoi(field); err == nil && id > 1 {
			ids = append(ids, id)
		}
	}
	return ids
}

// processorTime returns the time that a process and its reaped children have run.
func processorTime(pid int) (total time.Duration) {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	for i := 11; i < min(15, len(fields)); i++ { // utime, stime, cutime and cstime
		ticks, _ := strconv.Atoi(fields[i])
		total += time.Duration(ticks) * 10 * time.Millisecond
	}
	return total
}
