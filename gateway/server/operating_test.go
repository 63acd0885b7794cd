package server

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/metrics"
	"github.com/polylog-broker/polylog/gateway/problem"
)

var update = flag.Bool("update", false, "regenerate the tables in docs/reference")

// cell makes text fit for a cell of a table.
func cell(text string) string { return strings.ReplaceAll(text, "|", `\|`) }

// shortForms abbreviates the allowed values that many keys share. The page's head explains them.
var shortForms = strings.NewReplacer(
	`HOST:PORT, :PORT for all addresses, or "": off`, "an address",
	`HOST:PORT, or "": the address that the client has connected to`, "an advertised address",
	"; or NAME://HOST:PORT for each listener, separated by commas", ", or named ones",
	`a PEM file, or ""`, "a PEM file",
)

func keyTable() string {
	var b strings.Builder
	b.WriteString("| key | default | allowed | what it does |\n| --- | --- | --- | --- |\n")
	for _, r := range config.Table() {
		usual := "`" + r.Default + "`"
		if r.Default == "" {
			usual = "`\"\"`"
		}
		if r.Key == "users" {
			usual = "guest"
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", r.Key, usual, cell(shortForms.Replace(r.Allowed)), cell(r.Help))
	}
	return b.String()
}

func figureTable(table []metrics.Description) string {
	var b strings.Builder
	b.WriteString("| metric | kind | meaning |\n| --- | --- | --- |\n")
	for _, d := range table {
		name := d.Name
		if len(d.Labels) > 0 {
			name += "{" + strings.Join(d.Labels, ",") + "}"
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s |\n", name, d.Kind, cell(d.Help))
	}
	return b.String()
}

func problemTable() string {
	var b strings.Builder
	b.WriteString("| kind | what it says | next step | alert |\n| --- | --- | --- | --- |\n")
	for _, k := range problem.All() {
		name := fmt.Sprintf("[`%s`](%s)", k.Name, strings.TrimPrefix("../"+k.Manual, "../reference/"))
		if !k.Acceptable {
			name += " †"
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", name, cell(k.Outline()), cell(withAnonymousKeys(k.Step)), cmp.Or(k.Alert, problem.GeneralAlert))
	}
	return b.String()
}

// checkTable compares the table between the marks of a page with the given one. With -update it
// rewrites the page.
func checkTable(t *testing.T, page, subject, table string) {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	begin, end := "<!-- table of "+subject+": made by `go test ./gateway/server -run Operating -update` -->\n", "<!-- end -->"
	before, rest, _ := strings.Cut(string(text), begin)
	found, after, marked := strings.Cut(rest, end)
	switch {
	case !marked:
		t.Errorf("%s has no table between %q and %q", page, begin, end)
	case found == table:
	case !*update:
		t.Errorf("%s is not up to date; run: go test ./gateway/server -run Operating -update", page)
	default:
		if err := os.WriteFile(page, []byte(before+begin+table+end+after), 0o644); err != nil {
			t.Error(err)
		}
	}
}

// The reference pages list every key and every metric, and no others.
func TestOperatingDocumentIsComplete(t *testing.T) {
	t.Parallel()
	checkTable(t, "../../docs/reference/configuration.md", "keys", keyTable())
	checkTable(t, "../../docs/reference/problems.md", "problems", problemTable())
	checkTable(t, "../../docs/reference/metrics.md", "figures", figureTable(metrics.Table()))
	checkTable(t, "../../docs/reference/metrics.md", "series", figureTable(metrics.ObjectTable()))
}
