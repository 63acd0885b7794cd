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
	"strconv"
	"strings"
	"sync"
	"time"
)

// test is one test function, with what it did while nothing was left out.
type test struct {
	name, binary, dir string
	outcome
	catches int // the omissions that it has noticed, under trial.mu
}

type outcome struct {
	hasPassed  bool
	cost, took time.Duration // processor time and real time
	reached    []string      // the ids of the sites whose omission it could notice
}

func (o outcome) reaches(s site) bool { return slices.Contains(o.reached, strconv.Itoa(s.id)) }

// trial runs the tests.
type trial struct {
	options
	dir   string
	tests []*test

	mu  sync.Mutex
	out io.Writer
}

func (t *trial) say(format string, args ...any) {
	t.mu.Lock()
	defer t.mu.Unlock()
	fmt.Fprintf(t.out, format+"\n", args...)
}

// each calls do for all items, for some at once, until a call fails.
func each[T any](items []T, jobs int, do func(T) error) (failure error) {
	var mu sync.Mutex
	var all sync.WaitGroup
	for range jobs {
		all.Go(func() {
			mu.Lock()
			defer mu.Unlock()
			for len(items) > 0 && failure == nil {
				item := items[0]
				items = items[1:]
				mu.Unlock()
				err := do(item)
				mu.Lock()
				failure = cmp.Or(failure, err)
			}
		})
	}
	all.Wait()
	return failure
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
		names, err := exec.CommandContext(ctx, binary, "-test.list="+cmp.Or(t.options.run, "^Test")).Output()
		if err != nil {
			return fmt.Errorf("listing the tests of %s: %w", p.ImportPath, err)
		}
		for name := range strings.FieldsSeq(string(names)) {
			t.tests = append(t.tests, &test{name: name, binary: binary, dir: p.Dir})
		}
	}
	return each(t.tests, t.jobs, func(one *test) (err error) {
		if one.outcome, err = t.runTest(ctx, one, 0, t.effort, 10*time.Minute); err == nil && !one.hasPassed {
			t.say("%s of %s fails or computes too long although nothing is left out, and does not count", one.name, filepath.Base(one.dir))
		}
		return err
	})
}

// runTest runs a test without the site of an id. It fails if it exceeds a processor time or a real
// time.
func (t *trial) runTest(ctx context.Context, one *test, id int, cost, limit time.Duration) (outcome, error) {
	dir, err := os.MkdirTemp(t.dir, "")
	if err != nil {
		return outcome{}, err
	}
	defer os.RemoveAll(dir) // a test that panics leaves its files
	binary, reached := filepath.Join(dir, "test"), filepath.Join(dir, reachedFile)
	err = errors.Join(os.Link(one.binary, binary), os.WriteFile(filepath.Join(dir, chosenFile), fmt.Append(nil, id), 0o644), os.WriteFile(reached, nil, 0o644))
	if err != nil {
		return outcome{}, err
	}
	cmd := exec.CommandContext(ctx, "sh", "-c", fmt.Sprintf(`ulimit -t %d && exec "$@"`, cost/time.Second), "sh",
		binary, "-test.run=^"+one.name+"$", "-test.short", "-test.failfast", "-test.timeout="+limit.String())
	cmd.Dir, cmd.Env = one.dir, append(os.Environ(), "TMPDIR="+dir)
	began := time.Now()
	if err := cmd.Run(); cmd.ProcessState == nil || ctx.Err() != nil {
		return outcome{}, cmp.Or(ctx.Err(), err)
	}
	state := cmd.ProcessState
	ids, err := os.ReadFile(reached)
	return outcome{state.Success(), state.UserTime() + state.SystemTime(), time.Since(began), strings.Fields(string(ids))}, err
}

// candidates returns the tests that could notice an omission. Those that have noticed others come
// first, because few tests cut the power. Those of the site's package come before the others, and
// cheap ones before dear ones.
func (t *trial) candidates(s site) []*test {
	t.mu.Lock()
	defer t.mu.Unlock()
	rank := func(one *test) int {
		return slices.Index([]bool{one.catches > 0 && one.dir == s.dir, one.dir == s.dir, one.catches > 0, true}, true)
	}
	found := slices.DeleteFunc(slices.Clone(t.tests), func(one *test) bool { return !one.hasPassed || !one.reaches(s) })
	slices.SortStableFunc(found, func(a, b *test) int { return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.cost, b.cost)) })
	return found
}

// leaveOut runs tests without a site until one fails or the effort is spent, and prints the result.
func (t *trial) leaveOut(ctx context.Context, s site) (isNoticed bool, err error) {
	candidates, tried, left := t.candidates(s), 0, t.effort
	for _, one := range candidates {
		if one.cost > left {
			continue
		}
		o, err := t.runTest(ctx, one, s.id, 3*t.effort, 20*time.Second+5*one.took)
		if err != nil {
			return false, err
		}
		if !o.hasPassed && o.reaches(s) {
			t.say("ok        %s: %s fails", s.text, one.name)
			t.mu.Lock()
			defer t.mu.Unlock()
			one.catches++
			return true, nil
		}
		tried, left = tried+1, left-o.cost
	}
	t.say("UNNOTICED %s: %d tests could notice, and %d were tried", s.text, len(candidates), tried)
	return false, nil
}
