package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// test is one test function, with what it did while nothing was left out.
type test struct {
	name, binary, dir string
	outcome
}

type outcome struct {
	hasPassed  bool
	cost, took time.Duration // processor time and real time
	reached    []string      // ids of sites
}

// trial runs one test at a time, because all read their site from one file.
type trial struct {
	dir    string
	effort time.Duration
	out    io.Writer
	tests  []test // the cheapest first
}

// survey compiles the tests of some packages, and runs each once.
func (t *trial) survey(ctx context.Context, patterns []string) error {
	packages, err := list(ctx, patterns...)
	if err != nil {
		return err
	}
	for i, p := range packages {
		if len(p.TestGoFiles)+len(p.XTestGoFiles) == 0 {
			continue
		}
		binary := filepath.Join(t.dir, fmt.Sprint(i, ".test"))
		if _, err := goCommand(ctx, "test", "-c", "-vet=off", "-overlay", filepath.Join(t.dir, overlayFile), "-o", binary, p.ImportPath); err != nil {
			return err
		}
		names, err := exec.CommandContext(ctx, binary, "-test.list=^Test").Output()
		if err != nil {
			return fmt.Errorf("listing the tests of %s: %w", p.ImportPath, err)
		}
		for name := range strings.FieldsSeq(string(names)) {
			one := test{name: name, binary: binary, dir: p.Dir}
			if one.outcome, err = t.run(ctx, one, "", 10*time.Minute); err != nil {
				return err
			} else if one.hasPassed {
				t.tests = append(t.tests, one)
			} else {
				fmt.Fprintf(t.out, "%s of %s fails although nothing is left out, and does not count\n", name, p.ImportPath)
			}
		}
	}
	slices.SortFunc(t.tests, func(a, b test) int { return cmp.Compare(a.cost, b.cost) })
	return nil
}

// run runs a test without the site of an id. A test that exceeds the limit has failed.
func (t *trial) run(ctx context.Context, one test, id string, limit time.Duration) (outcome, error) {
	reached, temp := filepath.Join(t.dir, reachedFile), filepath.Join(t.dir, "t")
	defer os.RemoveAll(temp) // a test that panics leaves its files
	if err := errors.Join(os.WriteFile(filepath.Join(t.dir, chosenFile), []byte(id), 0o644), os.WriteFile(reached, nil, 0o644), os.MkdirAll(temp, 0o755)); err != nil {
		return outcome{}, err
	}
	cmd := exec.CommandContext(ctx, one.binary, "-test.run=^"+one.name+"$", "-test.failfast", "-test.timeout="+limit.String())
	cmd.Dir, cmd.Env = one.dir, append(os.Environ(), "TMPDIR="+temp)
	began := time.Now()
	if err := cmd.Run(); cmd.ProcessState == nil || ctx.Err() != nil {
		return outcome{}, cmp.Or(ctx.Err(), err)
	}
	state := cmd.ProcessState
	ids, err := os.ReadFile(reached)
	return outcome{state.Success(), state.UserTime() + state.SystemTime(), time.Since(began), strings.Fields(string(ids))}, err
}

// leaveOut runs the tests that reach a site, those of its own package first, and prints the result.
func (t *trial) leaveOut(ctx context.Context, s site) (isNoticed bool, err error) {
	var own, others []test
	for _, one := range t.tests {
		switch {
		case !slices.Contains(one.reached, s.id):
		case one.dir == s.dir:
			own = append(own, one)
		default:
			others = append(others, one)
		}
	}
	tried, left := 0, t.effort
	for _, one := range slices.Concat(own, others) {
		if one.cost > left {
			continue
		}
		o, err := t.run(ctx, one, s.id, 20*time.Second+5*one.took)
		if err != nil {
			return false, err
		}
		if !o.hasPassed && slices.Contains(o.reached, s.id) {
			fmt.Fprintf(t.out, "ok        %s: %s fails\n", s.text, one.name)
			return true, nil
		}
		tried, left = tried+1, left-o.cost
	}
	fmt.Fprintf(t.out, "UNNOTICED %s: %d tests reach it, and %d were tried\n", s.text, len(own)+len(others), tried)
	return false, nil
}
