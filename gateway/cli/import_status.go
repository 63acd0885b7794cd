package cli

import (
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/internal/printable"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

var importStatus = apiCall{
	name: "import status", summary: "show migration progress and the clients still on the source broker",
	about: `Shows the latest report of each running migration. "Here" is Polylog, and "there" is the source broker.
Exits with status 1 if an importer has not reported for over a minute.

Use -may-move as a deployment gate. It exits with status 1 unless all selected queues, streams, topics and groups
are ready to migrate or have migrated. An unknown or excluded name fails. Without a selector, it checks everything
that is not excluded. It succeeds only after the importer has rechecked both brokers, which takes a few seconds.

` + needsAdministrator,
	define: defineImportStatus,
}

func defineImportStatus(fs *flag.FlagSet) apiAction {
	var g migrationGate
	fs.StringVar(&g.vhost, "vhost", "", "show only this `VHOST`")
	fs.StringVar(&g.source, "source", "", "show only imports from this `HOST:PORT`, as printed in the status")
	asJSON := fs.Bool("json", false, "print JSON")
	mayMove := fs.Bool("may-move", false, "exit with status 1 unless all queues, streams, topics and groups are ready to migrate or have migrated")
	fs.Func("only", "with -may-move: check only objects whose full name matches this `REGEXP`", wholeMatch(&g.only))
	for kind, what := range map[string]string{"queue": "queue or stream", "topic": "topic", "group": "consumer group", "exchange": "exchange (and all that it routes to)"} {
		fs.Func(kind, "with -may-move: check the "+what+" with this exact `NAME`; can be repeated", func(name string) error {
			g.names = append(g.names, gateName{kind, name})
			return nil
		})
	}
	to := fs.String("to", "", "with -may-move: the `BROKER` that clients are switching to: polylog (default), or source for a rollback")
	wait := fs.Duration("wait", 0, "with -may-move: retry for this `TIME`, and print the blockers")
	return func(r *apiRequest) error {
		switch {
		case g.only != nil && !*mayMove:
			return errors.New("-only needs -may-move")
		case !*mayMove && (g.hasSelector() || *to != "" || *wait != 0):
			return errors.New("-exchange, -queue, -topic, -group, -to and -wait need -may-move")
		case g.only != nil && len(g.names) > 0:
			return errors.New("use either -only, or -exchange, -queue, -topic and -group")
		case *to != "" && *to != "polylog" && *to != "source":
			return fmt.Errorf("-to is polylog or source, not %s", word(*to))
		case *wait < 0:
			return errors.New("-wait must not be negative")
		}
		r.node.client.Timeout = importapi.VerdictLife // a later response is stale, and -wait must end
		g.isRollback = *to == "source"
		if *mayMove {
			return g.await(r, *wait, *asJSON)
		}
		reports, err := g.readReports(r)
		if err != nil {
			return err
		}
		return cmp.Or(g.print(r.Stdout, reports, *asJSON), checkMoves(g.inVhost(reports)))
	}
}

// verdictPause is how often `import status -may-move` polls for a fresh report.
const verdictPause = 500 * time.Millisecond

// await waits until the selected objects may move, based only on readings that began after it was
// called. Once the wait has expired, it fails on a blocker. It also fails on a report that is
// never renewed, because the node withholds stale verdicts.
func (g *migrationGate) await(r *apiRequest, wait time.Duration, asJSON bool) error {
	var printed string
	for began := time.Now(); ; {
		waited := time.Since(began)
		reports, err := g.readReports(r)
		if refused, is := errors.AsType[*statusError](err); err != nil && (waited >= wait || is && !importapi.IsTransient(refused.status)) {
			return err
		}
		var age time.Duration
		if err == nil {
			age, err = g.check(reports)
		}
		if err == nil && age < waited || err != nil && waited >= wait {
			return cmp.Or(g.print(r.Stdout, reports, asJSON), err)
		}
		if err != nil && err.Error() != printed {
			printed = err.Error()
			fmt.Fprintln(r.Stderr, "waiting:", printed)
		}
		select {
		case <-time.After(verdictPause):
		case <-r.ctx.Done():
			return errors.New("interrupted before a fresh report arrived")
		}
	}
}

var importForget = apiCall{
	name: "import forget", summary: "discard the state of a migration whose source was lost or reset",
	about: `Deletes the state of a vhost's stopped imports. That clears the import-stopped problem, and lets Kafka
clients create topics and schemas again. Queues, messages and running imports are not affected. If the source
broker is intact, run -finish first.

` + needsAdministrator,
	define: func(fs *flag.FlagSet) apiAction {
		vhost := fs.String("vhost", topic.DefaultNamespace, "the `VHOST`")
		return func(r *apiRequest) error {
			reports, _ := new(migrationGate).readReports(r) // the reports are needed only for the warning
			err := r.change(http.MethodDelete, apiPath("polylog", "moves", *vhost), nil, "the stopped imports of vhost "+word(*vhost)+" are forgotten")
			for _, m := range reports {
				hasRelays := m.Kind == importapi.KindRabbitMQ && slices.ContainsFunc(m.Rows, func(row importapi.Row) bool { return row.Kind == "topic" })
				if err == nil && m.Vhost == *vhost && hasRelays {
					fmt.Fprintf(r.Stderr, "warning: the queues %s* at %s keep growing; delete them, or start the importer again\n", importapi.RelayPrefix, word(m.Source))
				}
			}
			return err
		}
	},
}

func (g *migrationGate) readReports(r *apiRequest) (reports []importapi.Report, err error) {
	answer, err := r.send(http.MethodGet, apiPath("polylog", "moves"), nil)
	if err != nil {
		return nil, err
	}
	err = decoded(func(_ io.Writer, all *[]importapi.Report) error {
		reports = *all
		return nil
	})(r.Stdout, answer)
	dropCoveredOmissions(reports)
	reports = slices.DeleteFunc(reports, func(m importapi.Report) bool {
		return g.source != "" && g.source != m.Source && !m.HasAddress(g.source)
	})
	if err == nil && g.source != "" && len(reports) == 0 {
		err = fmt.Errorf("no import reports the source %s; `polylog import status` shows the addresses", word(g.source))
	}
	return reports, err
}

func (g *migrationGate) inVhost(reports []importapi.Report) []importapi.Report {
	return slices.DeleteFunc(slices.Clone(reports), func(m importapi.Report) bool { return !g.covers(m.Vhost) })
}

func checkMoves(reports []importapi.Report) error {
	for _, m := range reports {
		if m.IsLate {
			return fmt.Errorf("an import %s of vhost %s has stopped, so its counts are outdated and messages wait; "+
				"restart it, or run `polylog import forget` if the migration is finished", word(m.Kind), word(m.Vhost))
		}
	}
	return nil
}

func (g *migrationGate) print(w io.Writer, reports []importapi.Report, asJSON bool) error {
	all, reports := reports, g.inVhost(reports)
	if asJSON {
		return json.NewEncoder(w).Encode(reports)
	}
	if len(reports) == 0 {
		return printRows(w, [][]any{{g.whyNoReport(all)}})
	}
	var rows [][]any
	for _, m := range reports {
		rows = append(append(rows, []any{""}), moveRows(m, g.isRollback)...)
	}
	return printRows(w, rows[1:])
}

// whyNoReport explains why none of the reports is about the gate's vhost.
func (g *migrationGate) whyNoReport(reports []importapi.Report) string {
	for _, m := range reports {
		for _, o := range m.Omitted {
			if o.Kind == "vhost" && g.covers(o.Vhost) {
				return fmt.Sprintf("the import from %s leaves out vhost %s: %s", word(m.Source), word(o.Vhost), printable.Line(o.Reason))
			}
		}
	}
	if len(reports) > 0 {
		return "no import runs for vhost " + word(g.vhost)
	}
	return "no import runs beside an old broker"
}

func moveRows(m importapi.Report, isRollback bool) [][]any {
	heading := fmt.Sprintf("vhost %s and %s at %s, %v ago", word(m.Vhost), word(m.Kind), word(m.Source), (time.Duration(m.AgeMillis) * time.Millisecond).Round(time.Second))
	if m.IsLate {
		heading += "; STOPPED"
	}
	if m.LookMillis > 1000 {
		heading += fmt.Sprintf("; idle queues are checked every %v", time.Duration(m.LookMillis)*time.Millisecond)
	}
	rows := [][]any{{heading}, {""}, {"KIND", "NAME", "CONSUMERS HERE", "THERE", "FLOWS", "WAITING", "CROSSED HERE", "THERE"}}
	var notes [][]any
	for _, r := range m.Rows {
		if r.Kind == "shovel" { // a shovel's report has only a verdict
			continue
		}
		if r.Kind == "conflict" {
			notes = append(notes, []any{printable.Line(r.Name + ": " + r.Trouble)})
			continue
		}
		if r.Trouble != "" {
			notes = append(notes, []any{word(r.Kind) + " " + word(r.Name) + ": " + printable.Line(r.Trouble)})
		}
		rows = append(rows, []any{
			word(r.Kind), word(r.Name), thousands(r.ConsumersHere), thousands(r.ConsumersThere), word(cmp.Or(r.Flow, "-")),
			thousands(r.Waiting), thousands(r.CrossedHere), thousands(r.CrossedThere),
		})
	}
	if m.MoreRows > 0 {
		rows = append(rows, []any{"and " + counted(m.MoreRows, "more idle one")})
	}
	if len(notes) > 0 {
		rows = slices.Concat(rows, [][]any{{""}}, notes)
	}
	rows = append(append(rows, verdictRows(m, isRollback)...), []any{""})
	if len(m.Clients) == 0 {
		return append(rows, []any{"the source reports no clients"})
	}
	rows = append(rows, []any{"STILL THERE", "USER", "HOST", "CONNECTIONS"})
	for _, c := range m.Clients {
		rows = append(rows, []any{word(cmp.Or(c.Name, "-")), word(cmp.Or(c.User, "-")), word(cmp.Or(c.Host, "-")), thousands(c.Connections)})
	}
	if m.MoreClients > 0 {
		rows = append(rows, []any{"and " + counted(m.MoreClients, "more client")})
	}
	return rows
}
