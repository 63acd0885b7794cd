package cli

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"text/tabwriter"
)

// printRows prints a table with aligned columns. A row with one cell is a line outside the columns.
func printRows(out io.Writer, rows [][]any) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	for _, row := range rows {
		fmt.Fprintf(w, strings.Repeat("%v\t", len(row)-1)+"%v\n", row...) // Flush reports errors
	}
	return w.Flush()
}

// word returns a client's text as one word. It is quoted unless it consists of visible characters,
// so that it can neither control the terminal nor forge a row.
func word(text string) string {
	if quoted := strconv.Quote(text); text == "" || len(quoted) != len(text)+2 || strings.Contains(text, " ") {
		return quoted
	}
	return text
}
