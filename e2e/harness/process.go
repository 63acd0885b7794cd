package harness

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/polylog-broker/polylog/e2e/sim"
)

// stopLimit is how long a process may take to end in good order.
const stopLimit = 30 * time.Second

// process is a child in a process group of its own, which prints to a file. Its methods may be
// called from any goroutine.
type process struct {
	name string        // for messages
	log  string        // the file it prints to
	done chan struct{} // closed when it has ended
	err  error         // how it ended; read after done

	cmd       *exec.Cmd    // nil in a simulation
	simulated *sim.Process // nil outside one

	mu    sync.Mutex
	asked bool // it was told to end
}

// environment adds env to this process's environment. It leaves out the inherited settings of
// polylog, so that only the test configures a child.
func environment(env []string) []string {
	return append(slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "POLYLOG_") }), env...)
}

// startProcess starts argv with further environment. Its output is appended to the file log.
func startProcess(name, log string, env, argv []string) (*process, error) {
	out, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, fmt.Errorf("opening the log of %s: %w", name, err)
	}
	defer out.Close() // the child has its own
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Env = environment(env)
	cmd.Stdout, cmd.Stderr = out, out
	cmd.SysProcAttr = OwnGroup() // RabbitMQ's start script has children
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("starting %s: %w", name, err)
	}
	p := &process{name: name, log: log, cmd: cmd, done: make(chan struct{})}
	go func() {
		p.err = cmd.Wait()
		close(p.done)
	}()
	return p, nil
}

// ended reports whether the process is gone.
func (p *process) ended() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// expectEnd notes that the end of the process is no crash.
func (p *process) expectEnd() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.asked = true
}

// signal sends s, which ends the process, to the whole group.
func (p *process) signal(s syscall.Signal) error {
	p.expectEnd()
	return p.send(s)
}

// send sends s to the whole group. A group that is gone is no error.
func (p *process) send(s syscall.Signal) error {
	if p.simulated != nil {
		sendSimulated(p.simulated, s)
		return nil
	}
	if err := syscall.Kill(-p.cmd.Process.Pid, s); err != nil && !errors.Is(err, syscall.ESRCH) {
		return fmt.Errorf("sending %v to %s: %w", s, p.name, err)
	}
	return nil
}

// kill ends the process at once, as a crash does, and waits until it is gone.
func (p *process) kill() error {
	if err := p.signal(syscall.SIGKILL); err != nil {
		return err
	}
	<-p.done
	return nil
}

// stop asks the process to end, waits, and tells how it ended: nil for exit status 0. One that does
// not end in time is killed.
func (p *process) stop() error {
	if p.ended() {
		return p.fate()
	}
	if err := p.signal(syscall.SIGTERM); err != nil {
		return err
	}
	select {
	case <-p.done:
		return p.fate()
	case <-time.After(stopLimit):
		stacks, err := p.abort()
		return errors.Join(fmt.Errorf("%s did not end within %v of SIGTERM and was killed\n%s", p.name, stopLimit, stacks), err)
	}
}

// abort ends a process that hangs. It returns the last lines that the process printed, followed by
// the stacks that Go prints at SIGQUIT, which show where it hung.
func (p *process) abort() (string, error) {
	last := p.tail()
	if err := p.signal(syscall.SIGQUIT); err != nil {
		return last, err
	}
	select {
	case <-p.done:
	case <-time.After(stopLimit):
		return last, p.kill()
	}
	text, err := os.ReadFile(p.log)
	_, stacks, _ := strings.Cut(string(text), "SIGQUIT: quit\n")
	return last + stacks, err
}

// fate says how an ended process ended.
func (p *process) fate() error {
	<-p.done
	if p.err != nil {
		return fmt.Errorf("%s ended: %w", p.name, p.err)
	}
	return nil
}

// awaitReady waits until ready returns nil. It gives up when the process ends, and ends the process
// when it gives up.
func (p *process) awaitReady(limit time.Duration, ready func() error) error {
	var gone error
	err := Await(limit, p.name+" to be ready", func() error {
		if p.ended() {
			gone = fmt.Errorf("%s ended before it was ready: %v", p.name, cmp.Or(p.err, errors.New("exit status 0")))
			return nil
		}
		return ready()
	})
	if err = errors.Join(gone, err); err != nil {
		return errors.Join(fmt.Errorf("%w\n%s", err, p.tail()), p.kill())
	}
	return nil
}

// tail returns the last lines that the process printed.
func (p *process) tail() string {
	const lines = 80
	text, err := os.ReadFile(p.log)
	if err != nil {
		return err.Error()
	}
	all := bytes.Split(bytes.TrimRight(text, "\n"), []byte("\n"))
	cut := max(0, len(all)-lines)
	var b strings.Builder
	fmt.Fprintf(&b, "what %s printed last (%s):\n", p.name, p.log)
	for _, l := range all[cut:] {
		fmt.Fprintf(&b, "    %s\n", l)
	}
	return b.String()
}
