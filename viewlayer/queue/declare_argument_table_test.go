package queue

import (
	"fmt"
	"strings"
	"testing"
)

// Imports convert strings by a row's kind, so the kind must agree with the row's reader.
func TestArgumentKindsMatchTheirReaders(t *testing.T) {
	t.Parallel()
	for _, row := range queueArguments {
		if row.name == argSegmentBytes { // only a stream reads it
			continue
		}
		a := arguments{table: table(row.name, "text")}
		row.read(&a, row.name, new(rules))
		refusal := fmt.Sprint(a.err)
		if strings.Contains(refusal, "whole number") != IsNumberArgument(row.name) ||
			strings.Contains(refusal, "boolean") != IsFlagArgument(row.name) {
			t.Errorf("%s has kind %d, and a string gets: %s", row.name, row.kind, refusal)
		}
	}
}
