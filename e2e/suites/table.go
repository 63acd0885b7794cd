package main

import (
	"fmt"
	"strings"
	"text/tabwriter"
	"unicode"
)

// table returns a line for each row, with its notes beneath it.
func table(rows []row) string {
	var aligned strings.Builder
	w := tabwriter.NewWriter(&aligned, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "SUITE\tPROTOCOL\tBROKER\tPASS/FAIL/SKIP\tREFERENCE\tPASS/FAIL/SKIP\tVERDICT")
	for _, r := range rows {
		fmt.Fprintln(w, strings.Join(r.cells(), "\t"))
	}
	w.Flush() // a builder does not fail

	// The notes go in afterwards, because a line without tabs would end the columns.
	lines := strings.SplitAfter(aligned.String(), "\n")
	text := lines[0]
	for i, r := range rows {
		text += lines[i+1]
		for _, note := range r.notes {
			text += fmt.Sprintf("    %.300s\n", oneLine(note))
		}
	}
	return text
}

func (r row) cells() []string {
	here, there, verdict := []string{"-", "-"}, []string{"-", "-"}, "not run"
	if r.broker != "" {
		here, verdict = []string{oneLine(r.broker), r.counts.String()}, "ok"
	}
	if r.reference != nil {
		there = []string{oneLine(r.reference.Broker), r.reference.counts().String()}
	}
	if r.failed {
		verdict = "FAIL"
	}
	return []string{r.suite.title(), string(r.suite.protocol), here[0], here[1], there[0], there[1], verdict}
}

// oneLine keeps what a broker said from breaking the table or steering the terminal.
func oneLine(text string) string {
	return strings.Join(strings.FieldsFunc(text, func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) }), " ")
}
