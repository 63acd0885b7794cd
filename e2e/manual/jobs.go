package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"
)

// job is a command that runs in the background, such as a node of a cluster or an importer.
type job struct {
	command string
	cmd     *exec.Cmd
	log     bytes.Buffer  // read it when ended is closed
	ended   chan struct{} // closed when the process has ended
}

// killsJob matches the shell's way to end the job whose command has some text.
var killsJob = regexp.MustCompile(`^kill (-9 )?%\?(\S+)$`)

// startJob does not wait for the job to be ready, because a node needs the next ones for that.
func (sh *shell) startJob(ctx context.Context, command string) error {
	// With the trap, the shell outlasts a SIGTERM and passes the command's status on.
	script := defaults + "trap : TERM\n" + command
	if flags, isNode := strings.CutPrefix(command, "polylog serve"); isNode {
		script = listeners + `exec "$BROKER" serve` + flags
	}
	j := &job{command: command, cmd: sh.bash(context.WithoutCancel(ctx), script), ended: make(chan struct{})}
	j.cmd.Stdout, j.cmd.Stderr = &j.log, &j.log
	if err := j.cmd.Start(); err != nil {
		return err
	}
	go func() {
		defer close(j.ended)
		j.cmd.Wait() // end reads the status
	}()
	sh.jobs = append(sh.jobs, j)
	return nil
}

// killJob returns when the job has ended.
func (sh *shell) killJob(text string, signal syscall.Signal) error {
	others := slices.DeleteFunc(slices.Clone(sh.jobs), func(j *job) bool { return strings.Contains(j.command, text) })
	if n := len(sh.jobs) - len(others); n != 1 {
		return fmt.Errorf("%d jobs have %q in their command", n, text)
	}
	j := sh.jobs[slices.IndexFunc(sh.jobs, func(j *job) bool { return !slices.Contains(others, j) })]
	sh.jobs = others
	return j.end(signal)
}

// killJobs ends the jobs that the page has left running.
func (sh *shell) killJobs() (err error) {
	for _, j := range sh.jobs {
		err = errors.Join(err, j.end(syscall.SIGKILL))
	}
	sh.jobs = nil
	return err
}

// end fails if the job has ended by itself, or does not shut down cleanly after a SIGTERM.
func (j *job) end(signal syscall.Signal) error {
	select {
	case <-j.ended:
		return fmt.Errorf("`%s` has ended by itself with %v; it printed\n%s", j.command, j.cmd.ProcessState, &j.log)
	default:
	}
	group := -j.cmd.Process.Pid
	syscall.Kill(group, signal) // the status tells if it has just ended
	late := time.AfterFunc(serverLimit, func() { syscall.Kill(group, syscall.SIGKILL) })
	defer late.Stop()
	<-j.ended
	if signal != syscall.SIGKILL && !j.cmd.ProcessState.Success() {
		return fmt.Errorf("`%s` has ended with %v; it printed\n%s", j.command, j.cmd.ProcessState, &j.log)
	}
	return nil
}
