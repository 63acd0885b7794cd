package cli

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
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
		{"", "reports no verdicts", []importapi.Report{kafka(0, free), {Kind: importapi.KindRabbitMQ}}},
		{"jobs", "has no verdict", []importapi.Report{rabbit}},
		{"", "has no verdict", []importapi.Report{kafka(0, importapi.Row{Kind: "topic", Name: "orders"})}},
	} {
		var only *regexp.Regexp
		if c.only != "" {
			only = regexp.MustCompile(c.only)
		}
		if got := fmt.Sprintln((&migrationGate{only: only}).check(c.reports)); !strings.Contains(got, c.want) {
			t.Errorf("%+v with -only %q gives %s, not %q", c.reports, c.only, got, c.want)
		}
	}
}

func TestTheGateFailsClosed(t *testing.T) {
	t.Parallel()
	type rows = []importapi.Row
	type reports = []importapi.Report
	report := func(kind, vhost string, r rows, omitted ...importapi.Omission) importapi.Report {
		return importapi.Report{Kind: kind, Vhost: vhost, Rows: r, Omitted: omitted, ReadMillis: 1, HasInventory: true}
	}
	jobs, orders := rows{{Kind: "queue", Name: "jobs", Verdict: importapi.MayMove}}, rows{{Kind: "topic", Name: "orders", Verdict: importapi.MayMove}}
	shop := func(isExcluded bool) importapi.Report {
		return report(importapi.KindRabbitMQ, "shop", jobs,
			importapi.Omission{Kind: "vhost", Vhost: "crm", Name: "crm", IsExcluded: isExcluded},
			importapi.Omission{Kind: "queue", Vhost: "crm", Name: "jobs", IsExcluded: isExcluded})
	}
	withoutOrders := func() importapi.Report {
		return report(importapi.KindKafka, "/", nil, importapi.Omission{Kind: "topic", Vhost: "/", Name: "orders", IsExcluded: true})
	}
	old, cut := report(importapi.KindKafka, "/", orders), report(importapi.KindRabbitMQ, "shop", jobs)
	old.HasInventory, cut.MoreOmitted = false, 1
	otherCRM, stale := report(importapi.KindRabbitMQ, "crm", jobs), report(importapi.KindKafka, "/", nil)
	otherCRM.Source, stale.AgeMillis = "other:15672", 31_000
	queue, topic := []gateName{{"queue", "jobs"}}, []gateName{{"topic", "orders"}}
	for _, c := range []struct {
		gate    migrationGate
		reports reports
		want    string
	}{
		{migrationGate{}, reports{shop(true)}, "<nil>"},
		{migrationGate{}, reports{shop(false)}, "vhost crm must wait"},
		{migrationGate{vhost: "crm"}, reports{shop(true)}, "vhost crm must wait"},
		{migrationGate{names: queue}, reports{shop(true)}, "use -vhost"},
		{migrationGate{names: queue, vhost: "shop"}, reports{shop(false)}, "<nil>"},
		{migrationGate{names: queue}, reports{shop(true), report(importapi.KindRabbitMQ, "crm", jobs)}, "<nil>"},
		{migrationGate{vhost: "crm"}, reports{shop(true), otherCRM}, "<nil>"},
		{migrationGate{vhost: "crm"}, reports{shop(true), report(importapi.KindKafka, "crm", orders)}, "<nil>"},
		{migrationGate{vhost: "crm", names: queue}, reports{shop(true), otherCRM}, "queue jobs must wait"},
		{migrationGate{}, reports{shop(false), otherCRM}, "vhost crm must wait"},
		{migrationGate{}, reports{shop(true), stale}, "is stale"},
		{migrationGate{names: topic}, reports{withoutOrders()}, "topic orders must wait"},
		{migrationGate{names: topic}, reports{withoutOrders(), report(importapi.KindKafka, "/", orders)}, "<nil>"},
		{migrationGate{names: []gateName{topic[0], {"group", "orders"}}}, reports{old}, "no import reports the group orders"},
		{migrationGate{names: topic, isRollback: true}, reports{old}, "upgrade"},
		{migrationGate{names: queue}, reports{cut}, "more objects are excluded"},
		{migrationGate{names: queue, vhost: "shop"}, reports{cut}, "<nil>"},
	} {
		dropCoveredOmissions(c.reports)
		if _, err := c.gate.check(c.reports); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v on %+v gives %v, not %q", c.gate, c.reports, err, c.want)
		}
	}
}

func TestOnlyACurrentReportOfTheSameSourceCoversAnOmission(t *testing.T) {
	t.Parallel()
	type report = importapi.Report
	for name, c := range map[string]struct {
		change func(*report)
		source bool // the error suggests -source
		passes bool
	}{
		"same source":    {change: func(*report) {}, passes: true},
		"more addresses": {change: func(m *report) { m.Source = "b:1,a:1" }, passes: true},
		"unknown ID":     {change: func(m *report) { m.SourceID = "" }, passes: true},
		"other address":  {change: func(m *report) { m.Source = "b:1" }, source: true},
		"other ID":       {change: func(m *report) { m.SourceID = "y" }, source: true},
		"old report":     {change: func(m *report) { m.AgeMillis = 31_000 }},
		"old readings":   {change: func(m *report) { m.ReadMillis = 61_000 }},
	} {
		for kind, omitting := range map[string]report{"topic": {Kind: importapi.KindKafka, Vhost: "/"}, "queue": {Kind: importapi.KindRabbitMQ, Vhost: "crm"}} {
			omitting.Source, omitting.SourceID, omitting.ReadMillis, omitting.HasInventory = "a:1", "x", 1, true
			covering := omitting
			covering.Vhost, covering.Rows = "/", []importapi.Row{{Kind: kind, Name: "orders", Verdict: importapi.MayMove}}
			omitting.Omitted = []importapi.Omission{{Kind: kind, Vhost: "/", Name: "orders"}}
			c.change(&covering)
			reports := []report{covering, omitting}
			dropCoveredOmissions(reports)
			_, err := (&migrationGate{vhost: "/", names: []gateName{{kind, "orders"}}}).check(reports)
			if (err == nil) != c.passes || strings.Contains(fmt.Sprint(err), "-source") != c.source {
				t.Errorf("%s, %s: %v", name, kind, err)
			}
		}
	}
}

func TestStatusNamesAnExcludedVhost(t *testing.T) {
	t.Parallel()
	reports := []importapi.Report{{Vhost: "/", Source: "old", Omitted: []importapi.Omission{{Kind: "vhost", Vhost: "crm", IsExcluded: true, Reason: "by -vhosts"}}}}
	for vhost, want := range map[string]string{"crm": "leaves out vhost crm: by -vhosts", "hr": "no import runs for vhost hr"} {
		var out strings.Builder
		if err := (&migrationGate{vhost: vhost}).print(&out, reports, false); err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("%s: got %q and %v", vhost, &out, err)
		}
	}
}

func TestTheQueuesOfAnOmittedVhostDisplaceNoOtherOmission(t *testing.T) {
	t.Parallel()
	m := importapi.Report{Vhost: "shop", Omitted: []importapi.Omission{{Kind: "vhost", Vhost: "crm"}, {Kind: "queue", Vhost: "shop", Name: "jobs"}}}
	for i := range importapi.RowsMax {
		m.Omitted = append(m.Omitted, importapi.Omission{Kind: "queue", Vhost: "crm", Name: fmt.Sprint(i)})
	}
	m.Cut()
	if err := (&migrationGate{vhost: "shop"}).checkOmissions(m, true, false); err == nil || !strings.Contains(err.Error(), "jobs") {
		t.Errorf("the gate says %v", err)
	}
}

func TestCtrlCEndsAnImportThatWaitsForItsInput(t *testing.T) {
	t.Parallel()
	ctx, interrupt := context.WithCancel(t.Context())
	interrupt()
	stdin, writer := io.Pipe()
	defer writer.Close()
	var out strings.Builder
	if code := Run(ctx, Env{Stdin: stdin, Stdout: &out, Stderr: &out}, []string{"import", "-"}); code == ExitOK || !strings.Contains(out.String(), "interrupted") {
		t.Errorf("it ends with %d and %q", code, &out)
	}
}

func TestAnOmittedVhostTakesOneRow(t *testing.T) {
	t.Parallel()
	m := importapi.Report{Vhost: "/", Omitted: []importapi.Omission{
		{Kind: "vhost", Vhost: "crm", Name: "crm", IsExcluded: true, Reason: "by vhost"},
		{Kind: "queue", Vhost: "/", Name: "mail", IsExcluded: true, Reason: "by name"},
		{Kind: "queue", Vhost: "crm", Name: "leads", IsExcluded: true, Reason: "by vhost"},
		{Kind: "vhost", Vhost: "hr", Name: "hr", Reason: "not joined"},
		{Kind: "queue", Vhost: "hr", Name: "jobs", Reason: "not joined"},
	}}
	const want = "[[vhost crm excluded: by vhost] [queue mail excluded: by name] [vhost hr must wait: not joined]]"
	if got := fmt.Sprint(verdictRows(m, false)[2:]); got != want {
		t.Errorf("the rows are %s, not %s", got, want)
	}
}
