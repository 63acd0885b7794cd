package cli

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/gateway/internal/importapi"
)

func TestOnlyVerdictsLetADeploymentGoOn(t *testing.T) {
	t.Parallel()
	moved := importapi.Row{Kind: "topic", Name: "orders", Verdict: importapi.HasMoved}
	free := importapi.Row{Kind: "group", Name: "billing", Verdict: importapi.MayMove}
	held := importapi.Row{Kind: "group", Name: "audit", Verdict: importapi.MustWait, Reason: "it has members"}
	kafka := func(cut int, rows ...importapi.Row) importapi.Report {
		return importapi.Report{Kind: importapi.KindKafka, Rows: rows, MoreRows: cut, AgeMillis: 1000, ReadMillis: 2000}
	}
	rabbit := importapi.Report{Kind: importapi.KindRabbitMQ, Rows: []importapi.Row{{Kind: "queue", Name: "jobs"}}}
	conflict := importapi.Row{Kind: "conflict", Name: "exchange 'x'", Trouble: "it differs", Verdict: importapi.MustWait}
	judged := func(cut int, rows ...importapi.Row) importapi.Report {
		return importapi.Report{Kind: importapi.KindRabbitMQ, Rows: rows, MoreRows: cut, ReadMillis: 2}
	}
	for _, c := range []struct {
		only, want string
		reports    []importapi.Report
	}{
		{"", "3s <nil>", []importapi.Report{kafka(5, moved, free)}},
		{"", "audit must wait: it has members", []importapi.Report{kafka(0, moved), kafka(0, held)}},
		{"billing", "3s <nil>", []importapi.Report{kafka(0, held, free), rabbit}},
		{"billing", "topics and groups must wait", []importapi.Report{kafka(5, free, held)}},
		{"", "2ms <nil>", []importapi.Report{judged(0, importapi.Row{Kind: "temporary"}, free)}},
		{"", "exchange 'x': it differs", []importapi.Report{judged(0, conflict, free)}},
		{"billing", "2ms <nil>", []importapi.Report{judged(0, conflict, free)}},
		{"billing", "must wait than a report can hold", []importapi.Report{judged(5, free, held)}},
		{"misspelt", "no import reports", []importapi.Report{kafka(0, free)}},
		{"", "no import reports", nil},
		{"", "does not tell", []importapi.Report{kafka(0, free), {Kind: importapi.KindRabbitMQ}}},
		{"jobs", "has no verdict", []importapi.Report{rabbit}},
		{"", "has no verdict", []importapi.Report{kafka(0, importapi.Row{Kind: "topic", Name: "orders"})}},
	} {
		var only *regexp.Regexp
		if c.only != "" {
			only = regexp.MustCompile(c.only)
		}
		if got := fmt.Sprintln(checkVerdicts(c.reports, only)); !strings.Contains(got, c.want) {
			t.Errorf("%+v with -only %q gives %s, not %q", c.reports, c.only, got, c.want)
		}
	}
}
