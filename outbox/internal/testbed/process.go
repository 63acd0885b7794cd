// Package testbed runs brokers and databases as child processes on free loopback ports, for the
// tests and the example. It does not use the broker's own harness, because this module must not
// depend on the broker's module.
package testbed

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"time"
)

// Process is a program that can be killed and started again. One goroutine at a time may use it.
type Process struct {
	Name  string
	Args  []string     // the program first
	Env   []string     // added to this process's environment
	Dir   string       // holds the log; Close removes it
	Ready func() error // returns nil once the program serves; may be nil

	user   *syscall.Credential
	beside *Process // is closed with this process
	cmd    *exec.Cmd
	ended  chan struct{}
}

const readyLimit = 3 * time.Minute

// Start starts the program and waits until it serves. A program that exits meanwhile is started
// again a few times, since the children of a killed server may hold its files for a moment.
func (p *Process) Start() error {
	deadline := time.Now().Add(readyLimit)
	for exits := 0; exits < 20; exits++ {
		if err := p.spawn(); err != nil {
			return fmt.Errorf("starting %s: %w", p.Name, err)
		}
		if p.Ready == nil {
			return nil
		}
		for !p.Exited() {
			err := p.Ready()
			if err == nil {
				return nil
			}
			if time.Now().After(deadline) {
				p.Kill()
				return fmt.Errorf("%s does not serve: %w\n%s", p.Name, err, p.Log())
			}
			time.Sleep(50 * time.Millisecond)
		}
		time.Sleep(200 * time.Millisecond)
	}
	return fmt.Errorf("%s exits at its start:\n%s", p.Name, p.Log())
}

func (p *Process) spawn() error {
	log, err := os.OpenFile(p.logFile(), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := p.command(p.Args...)
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		return err
	}
	ended := make(chan struct{})
	go func() {
		cmd.Wait()
		close(ended)
	}()
	p.cmd, p.ended = cmd, ended
	return nil
}

func (p *Process) command(args ...string) *exec.Cmd {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir, cmd.Env = p.Dir, append(os.Environ(), p.Env...)
	cmd.SysProcAttr = ownGroup()
	cmd.SysProcAttr.Credential = p.user
	return cmd
}

// Exited reports whether the program is not running.
func (p *Process) Exited() bool {
	select {
	case <-p.ended:
		return true
	default:
		return p.cmd == nil
	}
}

// Kill ends the program and its children with SIGKILL.
func (p *Process) Kill() {
	if p.Exited() {
		return
	}
	pid := p.cmd.Process.Pid
	syscall.Kill(-pid, syscall.SIGSTOP)   // so that no child is started or reaped meanwhile
	for _, child := range children(pid) { // PostgreSQL's children leave the process group
		syscall.Kill(child, syscall.SIGKILL)
	}
	syscall.Kill(-pid, syscall.SIGKILL)
	<-p.ended
}

// ProcessorTime returns how long the program and its children have run, on Linux.
func (p *Process) ProcessorTime() time.Duration {
	total := processorTime(p.cmd.Process.Pid)
	for _, child := range children(p.cmd.Process.Pid) {
		total += processorTime(child)
	}
	return total
}

// Close kills the program and removes its folder.
func (p *Process) Close() {
	p.Kill()
	if p.beside != nil {
		p.beside.Close()
	}
	os.RemoveAll(p.Dir)
}

func (p *Process) logFile() string { return filepath.Join(p.Dir, "output") }

// Output returns what the program has printed, over all its starts.
func (p *Process) Output() string {
	text, _ := os.ReadFile(p.logFile())
	return string(text)
}

// Log returns the end of the output.
func (p *Process) Log() string {
	text := p.Output()
	return text[max(0, len(text)-3000):]
}

// New returns a process that is not started, with a folder of its own.
func New(name string) (*Process, error) {
	dir, err := os.MkdirTemp("", "outbox-"+name+"-")
	return &Process{Name: name, Dir: dir}, err
}

// launch starts a new process, and cleans up if that fails.
func (p *Process) launch() error {
	err := p.Start()
	if err != nil {
		p.Close()
	}
	return err
}

var drawn sync.Map // the ports that freePorts has returned

// freePorts draws ports from below the range of outgoing connections, so that no client takes one
// while its server is down. The broker's own tests draw from 10,000 upwards.
func freePorts(n int) (ports []string, err error) {
	syscall.ForkLock.RLock() // a child would hold a copy of the listener until it executes
	defer syscall.ForkLock.RUnlock()
	for range 1000 {
		port := strconv.Itoa(2000 + rand.IntN(8000))
		if _, taken := drawn.LoadOrStore(port, nil); taken {
			continue
		}
		if l, err := net.Listen("tcp", "127.0.0.1:"+port); err == nil {
			l.Close()
			if ports = append(ports, port); len(ports) == n {
				return ports, nil
			}
		}
	}
	return nil, errors.New("no free port was found")
}
