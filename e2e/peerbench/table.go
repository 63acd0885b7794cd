package main

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/logstore/logbench"
)

// figures are the ends of the names of the rows that `polylog bench` prints: "2+2 steady cpu".
var figures = []string{"rate", "confirm p50", "confirm p99", "deliver p50", "deliver p99", "cpu", "disk"}

// writeTable turns the JSON of a comparison into a Markdown table with one line for each load. A
// cell holds our figure and the other broker's, and is bold if it misses its target.
func writeTable(w io.Writer, result []byte) error {
	var rows []logbench.Row
	if err := json.Unmarshal(result, &rows); err != nil {
		return fmt.Errorf("reading the result of polylog bench: %w", err)
	}
	var loads []string
	columns := []string{"ratio"}
	cells := map[[2]string]string{} // by load and column
	for _, r := range rows {
		i := slices.IndexFunc(figures, func(f string) bool { return strings.HasSuffix(r.Name, " "+f) })
		if i < 0 {
			return fmt.Errorf("the row %q has no column", r.Name)
		}
		load, column := strings.TrimSuffix(r.Name, " "+figures[i]), figures[i]
		loads, columns = appendNew(loads, load), appendNew(columns, column)
		cell := fmt.Sprintf("%v vs %v", r.Measured, r.Against)
		if !r.OK() {
			cell = "**" + cell + "**"
		}
		cells[[2]string{load, column}] = cell
		if column == "rate" {
			cells[[2]string{load, "ratio"}] = fmt.Sprintf("%.2f", r.Ratio())
		}
	}
	t := logbench.Table{Columns: []logbench.Column{{Name: "load"}}}
	for _, column := range columns {
		t.Columns = append(t.Columns, logbench.Column{Name: column})
	}
	for _, load := range loads {
		line := []string{load}
		for _, column := range columns {
			line = append(line, cells[[2]string{load, column}])
		}
		t.Rows = append(t.Rows, line)
	}
	return t.WriteMarkdown(w)
}

func appendNew(list []string, s string) []string {
	if slices.Contains(list, s) {
		return list
	}
	return append(list, s)
}
