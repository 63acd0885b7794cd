package harness

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"os/exec"
	"strings"

	"github.com/polylog-broker/polylog/e2e/sim"
)

// Command is one run of polylog, as a process or in the simulation.
type Command struct {
	Args   []string
	Env    []string  // further environment, NAME=value
	Stdin  io.Reader // nil: nothing
	Stderr io.Writer // nil: it is part of the output
}

// Run returns the command's output and exit status. If ctx ends first, the command is killed and
// the status is -1. An error means that it could not start.
func (c Command) Run(ctx context.Context) (output string, status int, err error) {
	binary, err := Binary()
	if err != nil {
		return "", 0, err
	}
	var out bytes.Buffer
	stdin, stderr := cmp.Or[io.Reader](c.Stdin, strings.NewReader("")), cmp.Or[io.Writer](c.Stderr, &out)
	if sim.Running() {
		p, err := simulate(sim.Clients(), append([]string{binary}, c.Args...), c.Env, stdin, &out, stderr)
		if err != nil {
			return "", 0, err
		}
		defer context.AfterFunc(ctx, p.Kill)()
		status = p.Wait()
		return out.String(), status, nil
	}
	cmd := exec.CommandContext(ctx, binary, c.Args...)
	cmd.Env, cmd.Stdin, cmd.Stdout, cmd.Stderr = environment(c.Env), stdin, &out, stderr
	if err := cmd.Run(); cmd.ProcessState == nil {
		return "", 0, err
	}
	return out.String(), cmd.ProcessState.ExitCode(), nil
}
