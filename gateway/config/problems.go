package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/problem"
)

// Problems lists the problems that the operator has accepted.
type Problems struct{ Accept []string }

// removedProblems are kinds of earlier releases. A saved configuration must still load.
var removedProblems = []string{"capture-incomplete", "deleted-in-use", "unpaired"}

// checkAcceptedProblems refuses entries of problems.accept that would hide nothing, or too much.
func (l *loader) checkAcceptedProblems() {
	kinds := problem.Acceptable()
	for _, kind := range l.c.Problems.Accept {
		if slices.Contains(removedProblems, kind) {
			l.c.Warnings = append(l.c.Warnings, fmt.Sprintf("problems.accept: %q was ignored, because it can no longer occur", kind))
		} else if !slices.Contains(kinds, kind) {
			l.wrong("problems.accept (%s): %q is not a kind of problem that can be accepted%s; allowed: %s",
				l.c.Source("problems.accept"), kind, hint(kind, kinds), strings.Join(kinds, ", "))
		}
	}
}
