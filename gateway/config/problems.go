package config

import (
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/internal/problem"
)

// Problems lists the problems that the operator has accepted.
type Problems struct{ Accept []string }

// checkAcceptedProblems refuses entries of problems.accept that would hide nothing, or too much.
func (l *loader) checkAcceptedProblems() {
	kinds := problem.Acceptable()
	for _, kind := range l.c.Problems.Accept {
		if !slices.Contains(kinds, kind) {
			l.wrong("problems.accept (%s): %q is not a kind of problem that can be accepted%s; allowed: %s",
				l.c.Source("problems.accept"), kind, hint(kind, kinds), strings.Join(kinds, ", "))
		}
	}
}
