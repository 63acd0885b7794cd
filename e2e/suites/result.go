package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
)

type state int

const (
	running state = iota
	passed
	failed
	skipped
)

// test is one test or subtest.
type test struct {
	name  string
	state state
	lines []string // the end of what it printed
}

const linesKept = 15

func (t *test) output() string {
	var b strings.Builder
	for _, l := range t.lines {
		fmt.Fprintf(&b, "          %.300s\n", strings.TrimRight(l, "\n"))
	}
	return b.String()
}

// result is what a suite's run said.
type result struct {
	tests  []*test
	byName map[string]*test
	stray  []string // what was printed outside of tests
	broken string   // why it did not come to its end; "" if it did
}

// test returns the test of this name, and adds it if it is new.
func (r *result) test(name string) *test {
	t := r.byName[name]
	if t == nil {
		t = &test{name: name}
		r.byName[name], r.tests = t, append(r.tests, t)
	}
	return t
}

// read takes the events of go test -json.
func (r *result) read(in io.Reader) error {
	d := json.NewDecoder(in)
	for {
		var e struct{ Action, Test, Output string }
		if err := d.Decode(&e); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fmt.Errorf("reading what go test prints: %w", err)
		}
		if e.Test == "" {
			if e.Action == "output" || e.Action == "build-output" {
				r.stray = append(r.stray, e.Output)
			}
			continue
		}
		t := r.test(e.Test)
		switch e.Action {
		case "output":
			if !strings.HasPrefix(e.Output, "=== ") {
				t.lines = append(t.lines, e.Output)
				t.lines = t.lines[max(0, len(t.lines)-linesKept):]
			}
		case "pass":
			t.state = passed
		case "fail":
			t.state = failed
		case "skip":
			t.state = skipped
		}
	}
}

// close sees what did not end: the process died under it.
func (r *result) close() {
	var b strings.Builder
	for _, t := range r.tests {
		if t.state == running {
			t.state = failed
			fmt.Fprintf(&b, "          %s did not end\n%s", t.name, t.output())
		}
	}
	if b.Len() > 0 {
		for _, l := range r.stray[max(0, len(r.stray)-linesKept):] {
			fmt.Fprintf(&b, "          %.300s", l)
		}
	}
	r.broken = b.String()
}
