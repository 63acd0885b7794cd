// Package importmetrics serves /metrics and /readyz for an import that runs as a service
// (docs/internals/side-by-side.md#metrics).
package importmetrics

import (
	"bytes"
	"fmt"
	"net/http"
	"strings"
)

// Handler returns a handler that calls fill for each request to /metrics.
func Handler(fill func(*Page), isReady func() bool) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if !isReady() {
			http.Error(w, "the brokers are not joined", http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ready")
	})
	mux.HandleFunc("GET /metrics", func(w http.ResponseWriter, _ *http.Request) {
		var p Page
		fill(&p)
		w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
		for _, f := range p.families {
			fmt.Fprintf(w, "# HELP %s %s\n# TYPE %[1]s %[3]s\n%s", f.name, f.help, f.kind, f.lines.Bytes())
		}
	})
	return mux
}

// Page is one response in Prometheus's text format.
type Page struct{ families []*Family }

type Family struct {
	name, kind, help string
	lines            bytes.Buffer
}

// Define adds a metric, whose name gets the prefix of all imports. The kind is gauge or counter.
func (p *Page) Define(name, kind, help string) *Family {
	f := &Family{name: "polylog_import_" + name, kind: kind, help: help}
	p.families = append(p.families, f)
	return f
}

// Add adds a sample. The labels are comma-separated, and the value is a number or a bool.
func (f *Family) Add(labels string, value any) {
	if is, isBool := value.(bool); isBool {
		value = map[bool]int{true: 1}[is]
	}
	fmt.Fprintf(&f.lines, "%s{%s} %v\n", f.name, labels, value)
}

var labelEscapes = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)

// Label formats a label, and escapes its value.
func Label(name, value string) string {
	return name + `="` + labelEscapes.Replace(strings.ToValidUTF8(value, "\uFFFD")) + `"`
}
