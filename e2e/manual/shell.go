package main

import (
	"bytes"
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
)

var (
	//go:embed defaults.sh
	defaults string
	//go:embed sitecustomize.py
	sitecustomize []byte
)

// shell is the state that the commands of one page share.
type shell struct {
	setup
	dir    string // holds the runner's files, and the folder in which the commands run
	ports  ports
	env    []string
	status int     // of the last command
	server *server // nil while no broker runs
	jobs   []*job
}

// follow runs the commands of a page, up to the first that fails.
func follow(ctx context.Context, s setup, p page) (err error) {
	dir, err := os.MkdirTemp("", "polylog-manual-")
	if err != nil {
		return err
	}
	sh := &shell{setup: s, dir: dir}
	var peer *harness.Peer
	defer func() {
		if stopped := errors.Join(sh.killJobs(), sh.stopServer()); stopped != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", p.name, stopped))
		}
		if peer != nil {
			err = errors.Join(err, peer.Close())
		}
		err = errors.Join(err, os.RemoveAll(dir))
	}()
	if err := sh.prepare(); err != nil {
		return err
	}
	if p.peer != "" {
		if peer, sh.ports.old, err = startPeer(p.peer); err != nil {
			return fmt.Errorf("%s: %w", p.name, err)
		}
	}
	for i, st := range p.steps {
		mayFail := i+1 < len(p.steps) && p.steps[i+1].command == "echo $?"
		if err := sh.perform(ctx, st, mayFail); err != nil {
			first, _, _ := strings.Cut(st.command, "\n")
			return fmt.Errorf("%s:%d: $ %s\n%w", p.name, st.line, first, err)
		}
	}
	return nil
}

func (sh *shell) home() string { return filepath.Join(sh.dir, "home") }

// prepare makes the page's folder and environment. Nothing but PATH is inherited, so that neither a
// proxy nor the settings of the person who runs this reach a command.
func (sh *shell) prepare() (err error) {
	if sh.ports, err = drawPorts(); err != nil {
		return err
	}
	free, err := json.Marshal(sh.ports.free)
	if err != nil {
		return err
	}
	sh.env = []string{
		"PATH=" + filepath.Join(sh.python, "bin") + ":" + os.Getenv("PATH"),
		"HOME=" + sh.home(),
		"TZ=UTC",
		"BROKER=" + sh.broker,
		"FREE_PORTS=" + string(free),
		"PYTHONPATH=" + sh.dir,
		"PYTHONUNBUFFERED=1",
		"PYTHONWARNINGS=ignore::DeprecationWarning", // pika 1.4 warns of its BlockingConnection
	}
	if err := os.Mkdir(sh.home(), 0o700); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(sh.dir, "sitecustomize.py"), sitecustomize, 0o600)
}

func (sh *shell) perform(ctx context.Context, s step, mayFail bool) error {
	if flags, ok := strings.CutPrefix(s.command, "polylog serve"); ok && !strings.Contains(flags, "--node ") {
		return sh.serve(ctx, strings.TrimSuffix(flags, "&"))
	}
	if command, ok := strings.CutSuffix(s.command, " &"); ok {
		return sh.startJob(ctx, command)
	}
	if m := killsJob.FindStringSubmatch(s.command); m != nil && m[1] != "" {
		return sh.killJob(m[2], syscall.SIGKILL)
	} else if m != nil {
		return sh.killJob(m[2], syscall.SIGTERM)
	}
	if assignment, ok := strings.CutPrefix(s.command, "export "); ok {
		return sh.export(ctx, assignment)
	}
	err := sh.check(ctx, s, mayFail)
	if err == nil || !s.repeatable() {
		return err
	}
	late := harness.Await(sh.patience, "the output that the page shows", func() error {
		if ctx.Err() != nil {
			return nil
		}
		return sh.check(ctx, s, mayFail)
	})
	return errors.Join(late, ctx.Err())
}

// export lets the shell work out the value of NAME=VALUE, and keeps it for the later commands.
func (sh *shell) export(ctx context.Context, assignment string) error {
	name, _, _ := strings.Cut(assignment, "=")
	value, err := sh.run(ctx, assignment+"\nstatus=$?; printf %s \"$"+name+"\"; exit $status")
	if err != nil {
		return fmt.Errorf("%w; it printed\n%s", err, value)
	}
	sh.env = append(sh.env, name+"="+value)
	return nil
}

func (sh *shell) check(ctx context.Context, s step, mayFail bool) error {
	output, err := sh.run(ctx, s.command)
	var exit *exec.ExitError
	if mayFail && errors.As(err, &exit) && exit.Exited() {
		err = nil
	}
	output = sh.ports.inOutput(output)
	if err == nil && !s.shows(output) {
		err = errors.New("the output differs")
	}
	if err != nil {
		return fmt.Errorf("%w; it printed\n%s\nand the page shows\n%s", err, output, s.output)
	}
	return nil
}

// run returns what a command prints. It ends the processes that the command leaves behind.
func (sh *shell) run(ctx context.Context, command string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, sh.patience)
	defer cancel()
	cmd := sh.bash(ctx, defaults+"(exit "+strconv.Itoa(sh.status)+")\n"+command)
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr = &output, &output
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = 15 * time.Second // a child that was left behind holds the output open
	if err := cmd.Start(); err != nil {
		return "", err
	}
	err := cmd.Wait()
	syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // fails if nothing is left, as is usual
	sh.status = cmd.ProcessState.ExitCode()
	return output.String(), errors.Join(err, ctx.Err())
}

func (sh *shell) bash(ctx context.Context, script string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "bash", "-c", sh.ports.inCommand(script))
	cmd.Dir = sh.home()
	cmd.Env = sh.env
	cmd.SysProcAttr = harness.OwnGroup()
	return cmd
}
