package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

// report is what a suite's run gave.
type report struct {
	Broker string
	Tests  []outcome
	Broken string // why the suite did not come to its end; "" if it did
}

type outcome struct {
	Name    string
	State   state
	Output  string
	Repeats int // see repeatRacy
}

type counts struct{ passed, failed, skipped int }

func (c counts) String() string { return fmt.Sprintf("%d/%d/%d", c.passed, c.failed, c.skipped) }

func (r *report) counts() counts {
	n := map[state]int{}
	for _, t := range r.Tests {
		n[t.State]++
	}
	return counts{n[passed], n[failed], n[skipped]}
}

// row is a suite's part of the table.
type row struct {
	suite     suite
	broker    string // "" if the suite did not run
	counts    counts
	reference *reference // nil if there is none
	notes     []string
	failed    bool
}

func (r *row) note(failed bool, format string, args ...any) {
	r.notes, r.failed = append(r.notes, fmt.Sprintf(format, args...)), r.failed || failed
}

func notRun(s suite, ref *reference, why string, failed bool) row {
	return row{suite: s, reference: ref, notes: []string{why}, failed: failed}
}

// succeeded reports whether a suite ran and none failed.
func succeeded(rows []row) bool {
	return slices.ContainsFunc(rows, func(r row) bool { return r.broker != "" }) &&
		!slices.ContainsFunc(rows, func(r row) bool { return r.failed })
}

// judge compares a run with the reference and with the tests that may fail. It prints the output
// of the other failures to log.
//
// Polylog and the peers must also fail all that their lists name, so that the lists stay true. A
// given broker may do better than the reference.
func (o options) judge(s suite, got *report, ref *reference, log io.Writer) row {
	r := row{suite: s, broker: got.Broker, counts: got.counts(), reference: ref}
	var there map[string]string
	if ref != nil {
		there = ref.Failures
	}
	ours := !o.Peers && !o.isGiven()
	expected := there
	if ours && !s.likeReference {
		expected = s.known
	}
	absent := maps.Clone(expected)
	for _, t := range got.Tests {
		delete(absent, t.Name)
		_, listed := expected[t.Name]
		if t.State == passed && listed && !o.isGiven() {
			r.note(true, "passes, but is listed as a failure: %s", t.Name)
		}
		if t.Repeats > 0 {
			r.note(false, "ran %d times: %s%s", 1+t.Repeats, t.Name, inParentheses(s.racy[t.Name]))
		}
		if t.State != failed {
			continue
		}
		listed = listed || ours && parentKnown(t.Name, expected)
		if _, failsThere := there[t.Name]; !failsThere {
			r.note(!listed, "%s: %s%s", failsHere(ref), t.Name, inParentheses(expected[t.Name]))
		} else if !listed {
			r.note(true, "fails on both, but is no known failure: %s", t.Name)
		}
		if !listed || o.verbose || o.record { // recording has just listed every failure
			fmt.Fprintf(log, "FAIL  %s\n%s", t.Name, t.Output)
		}
	}
	if o.Only == "" && !o.isGiven() && got.Broken == "" {
		for _, name := range slices.Sorted(maps.Keys(absent)) {
			r.note(true, "did not run, but is listed as a failure: %s", name)
		}
	}
	if o.Only == "" {
		for _, name := range o.excluded(s) {
			r.counts.skipped++
			r.note(false, "skipped only here: %s%s", name, inParentheses(s.excluded[name]))
		}
	}
	if got.Broken != "" {
		r.note(true, "the suite did not come to its end")
		fmt.Fprintf(log, "FAIL  the suite did not come to its end:\n%s", got.Broken)
	}
	return r
}

func failsHere(ref *reference) string {
	if ref == nil {
		return "fails"
	}
	return "fails only here"
}

func inParentheses(reason string) string {
	if reason == "" {
		return ""
	}
	return " (" + reason + ")"
}

// parentKnown reports whether a subtest belongs to a test that is known to fail, or has a subtest
// that is: its failure is theirs.
func parentKnown(name string, known map[string]string) bool {
	for k := range known {
		if strings.HasPrefix(name, k+"/") || strings.HasPrefix(k, name+"/") {
			return true
		}
	}
	return false
}
