package imports_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// command is a process that ends with its test.
type command struct {
	t     *testing.T
	cmd   *exec.Cmd
	ended chan struct{}
	mu    sync.Mutex
	out   bytes.Buffer
}

// startCommand runs polylog.
func startCommand(t *testing.T, line string) *command {
	binary, err := harness.Binary()
	must(t, err)
	return startProcess(t, exec.Command(binary, strings.Fields(line)...))
}

func startProcess(t *testing.T, cmd *exec.Cmd) *command {
	c := &command{t: t, cmd: cmd, ended: make(chan struct{})}
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = c, c, harness.OwnGroup()
	must(t, cmd.Start())
	go func() {
		cmd.Wait() // the status tells
		close(c.ended)
	}()
	t.Cleanup(func() {
		if c.kill(); t.Failed() {
			out := c.output()
			t.Logf("%q\n%s", cmd.Args, out[max(len(out)-10_000, 0):])
		}
	})
	return c
}

func (c *command) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.out.Write(p)
}

func (c *command) output() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.out.String()
}

// kill also ends the children.
func (c *command) kill() {
	select {
	case <-c.ended:
	default:
		syscall.Kill(-c.cmd.Process.Pid, syscall.SIGKILL) // it may just have ended
		<-c.ended
	}
}

func (c *command) signal(s os.Signal) *command {
	must(c.t, c.cmd.Process.Signal(s))
	return c
}

func (c *command) stop() { c.t.Helper(); c.signal(os.Interrupt).ends(0) }

func (c *command) count(words string) int {
	return strings.Count(strings.Join(strings.Fields(c.output()), " "), words)
}

func (c *command) ends(status int, words ...string) {
	c.t.Helper()
	select {
	case <-c.ended:
	case <-time.After(longPatience):
		c.t.Fatalf("%q does not end", c.cmd.Args)
	}
	if got := c.cmd.ProcessState.ExitCode(); got != status || slices.ContainsFunc(words, func(w string) bool { return c.count(w) == 0 }) {
		c.t.Fatalf("%q ends with %d, and should end with %d and say %q", c.cmd.Args, got, status, words)
	}
}

// says waits until the command has said the words.
func (c *command) says(words string) *command {
	c.t.Helper()
	c.awaitMore(words, 0)
	return c
}

func (c *command) awaitMore(words string, than int) {
	c.t.Helper()
	awaitLong(c.t, words, func() error { return c.hasSaid(words, than) })
}

func (c *command) hasSaid(words string, moreOftenThan int) error {
	if c.count(words) <= moreOftenThan {
		return errors.New("the command has not said it")
	}
	return nil
}

// readPage asks the address of -metrics.
func readPage(address string) (string, error) {
	res, err := http.Get("http://" + address)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	return string(text), err
}

// awaitPage waits until a page has lines that begin so.
func awaitPage(t *testing.T, address string, lines ...string) {
	t.Helper()
	awaitLong(t, fmt.Sprint(lines), func() error {
		text, err := readPage(address)
		if err == nil && slices.ContainsFunc(lines, func(line string) bool { return !strings.Contains("\n"+text, "\n"+line) }) {
			return fmt.Errorf("the page is %s", text)
		}
		return err
	})
}
