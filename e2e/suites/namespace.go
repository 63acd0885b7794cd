package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// Some suites dial RabbitMQ's default ports, and delete what they find there. They run in a network
// namespace that has only loopback, so they cannot reach another broker of this machine.

// insideEnv is set for the process in the namespace, which writes its counts to the descriptor 3.
const insideEnv = "SUITES_INSIDE_NAMESPACE"

func isInside() bool { return os.Getenv(insideEnv) != "" }

// runInNamespace starts this program again for one suite, after fetching all that the suite needs.
func (r *runner) runInNamespace(ctx context.Context, s suite) error {
	if err := s.fetchDependencies(ctx); err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	counts, written, err := os.Pipe()
	if err != nil {
		return err
	}
	defer counts.Close() // it was only read
	namespaces := "-n"
	if os.Getuid() != 0 {
		namespaces = "-rn"
	}
	cmd := exec.CommandContext(ctx, "unshare", namespaces, "sh", "-c", `ip link set lo up && exec "$@"`, "sh",
		self, "-peers="+strconv.FormatBool(r.peers), "-v="+strconv.FormatBool(r.verbose), "-run="+r.only, s.name)
	cmd.Env = append(os.Environ(), insideEnv+"=1", "GOPROXY=off", "HTTP_PROXY=", "http_proxy=")
	cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = os.Stdout, os.Stderr, []*os.File{written}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // it then stops its broker
	if err := errors.Join(cmd.Run(), written.Close()); err != nil {
		return fmt.Errorf("in a network namespace, which needs Linux, unshare and ip: %w", err)
	}
	var passed, failed, skipped int
	_, err = fmt.Fscan(counts, &passed, &failed, &skipped)
	r.passed, r.failed, r.skipped = r.passed+passed, r.failed+failed, r.skipped+skipped
	return err
}

// reportToParent ends the part of the process in the namespace.
func (r *runner) reportToParent() error {
	_, err := fmt.Fprintln(os.NewFile(3, "counts"), r.passed, r.failed, r.skipped)
	return err
}

// fetchDependencies fills the module cache with what the suite and the broker are built from.
func (s suite) fetchDependencies(ctx context.Context) error {
	module, err := s.moduleFolder(ctx)
	if err != nil {
		return err
	}
	root, err := harness.Root()
	if err != nil {
		return err
	}
	for _, folder := range []string{filepath.Join(module, s.folder), root} {
		cmd := exec.CommandContext(ctx, "go", "list", "-deps", "-test", "-tags", "integration", ".")
		cmd.Dir = folder
		if text, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("fetching the dependencies of %s: %w: %.1000s", folder, err, text)
		}
	}
	return nil
}
