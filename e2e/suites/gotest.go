package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// moduleFolder returns where the module cache has the suite's module, after fetching it if need be.
func (s suite) moduleFolder(ctx context.Context) (string, error) {
	cmd := exec.CommandContext(ctx, "go", "mod", "download", "-json", s.module+"@"+s.version)
	cmd.Dir = os.TempDir() // not in a module, whose go.sum would be asked
	text, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("fetching %s %s: %w: %s", s.module, s.version, err, text)
	}
	var m struct{ Dir string }
	if err := json.Unmarshal(text, &m); err != nil {
		return "", fmt.Errorf("fetching %s: %w", s.module, err)
	}
	return m.Dir, nil
}

// inOwnGroup returns a command that ends with all its children when the context does.
func inOwnGroup(ctx context.Context, folder, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir = folder
	cmd.SysProcAttr = harness.OwnGroup()
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = 5 * time.Second
	return cmd
}

// testsOfFile returns a pattern for those tests of a source file that match only.
func testsOfFile(file, only string) (string, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return "", err
	}
	wanted, err := regexp.Compile(only)
	if err != nil {
		return "", err
	}
	var names []string
	for _, m := range regexp.MustCompile(`(?m)^func (Test\w+)\(`).FindAllStringSubmatch(string(text), -1) {
		if wanted.MatchString(m[1]) {
			names = append(names, m[1])
		}
	}
	return anyOf(names), nil
}

func anyOf(tests []string) string { return "^(" + strings.Join(tests, "|") + ")$" }

func (s suite) runGoTest(ctx context.Context, at target, o options) (*result, error) {
	module, err := s.moduleFolder(ctx)
	if err != nil {
		return nil, err
	}
	only := o.Only
	if s.file != "" {
		if only, err = testsOfFile(filepath.Join(module, s.folder, s.file), only); err != nil {
			return nil, err
		}
	}
	module, env, end, err := s.prepare(ctx, module, at)
	if err != nil {
		return nil, err
	}
	args := append([]string{"test", "-json", "-count=1", "-timeout", s.limit.String()}, s.args...)
	if excluded := o.excluded(s); len(excluded) > 0 {
		args = append(args, "-skip", anyOf(excluded))
	}
	args = append(args, ".")
	specs := filepath.Join(os.TempDir(), fmt.Sprintf("polylog-specs-%d.json", os.Getpid()))
	defer os.Remove(specs) // only Ginkgo writes it
	if s.ginkgo != "" {
		args = append(args, "-ginkgo.seed=1", "-ginkgo.focus="+only, "-ginkgo.json-report="+specs)
	} else if only != "" {
		args = append(args, "-run", only)
	}
	cmd := inOwnGroup(ctx, filepath.Join(module, filepath.FromSlash(s.folder)), "go", args...)
	cmd.Env = append(os.Environ(), env...)
	var aside bytes.Buffer
	cmd.Stderr = &aside
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, errors.Join(err, end())
	}
	if err := cmd.Start(); err != nil {
		return nil, errors.Join(err, end())
	}
	r := &result{byName: map[string]*test{}}
	readErr := r.read(out)
	err = cmd.Wait()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) || readErr != nil || len(r.tests) == 0 {
		said := tail(aside.String() + strings.Join(r.stray, "")).output()
		return nil, errors.Join(errors.New("go test gave no result"), err, readErr, end(), errors.New(said))
	}
	r.close()
	if s.ginkgo != "" && r.broken == "" {
		return r, errors.Join(r.readSpecs(specs, s.ginkgo), end())
	}
	return r, end()
}
