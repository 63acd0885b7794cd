package cli

import (
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/gateway/internal/importapi"
	"github.com/polylog-broker/polylog/gateway/internal/printable"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

var importStatus = apiCall{
	name: "import status", summary: "show where the consumers are, what crosses, and who is still at the old broker",
	about: `Shows what each import that runs beside an old broker has last reported. "Here" is Polylog, and "there" the old
broker. The status is 1 if such an import has been silent for over a minute.

An import also says whether each queue, stream, topic and group may move. With -may-move the status is 1 unless all
may move or have moved. It is 0 only after the import has read both sides anew, which takes some seconds.

` + needsAdministrator,
	define: func(fs *flag.FlagSet) apiAction {
		vhost := fs.String("vhost", "", "only this `VHOST`")
		asJSON := fs.Bool("json", false, "print JSON")
		mayMove := fs.Bool("may-move", false, "exit with 1 unless all queues, streams, topics and groups may move or have moved")
		var only *regexp.Regexp
		fs.Func("only", "with -may-move: judge only those whose whole name matches this `REGEXP`", wholeMatch(&only))
		return func(r *apiRequest) error {
			if only != nil && !*mayMove {
				return errors.New("-only needs -may-move")
			}
			for began := time.Now(); ; {
				waited := time.Since(began)
				reports, err := readMoves(r, *vhost)
				if err != nil {
					return err
				}
				if !*mayMove {
					return cmp.Or(printMoves(r.Stdout, reports, *asJSON), checkMoves(reports))
				}
				// The node withholds the verdicts of a report that stays the same, which ends this loop.
				if age, err := checkVerdicts(reports, only); err != nil || age < waited {
					return cmp.Or(printMoves(r.Stdout, reports, *asJSON), err)
				}
				select {
				case <-time.After(verdictPause):
				case <-r.ctx.Done():
					return errors.New("interrupted before a fresh report came")
				}
			}
		}
	},
}

var importForget = apiCall{
	name: "import forget", summary: "forget a move whose old broker is lost or was reset",
	about: `Removes what the stopped imports of a vhost have stored, and with it the problem import-stopped.
It deletes no queue and no message, and spares an import that works. If the old broker is intact, use -finish.

` + needsAdministrator,
	define: func(fs *flag.FlagSet) apiAction {
		vhost := fs.String("vhost", topic.DefaultNamespace, "the `VHOST`")
		return func(r *apiRequest) error {
			return r.change(http.MethodDelete, apiPath("polylog", "moves", *vhost), nil, "the stopped imports of vhost "+word(*vhost)+" are forgotten")
		}
	},
}

func readMoves(r *apiRequest, vhost string) (reports []importapi.Report, err error) {
	answer, err := r.send(http.MethodGet, apiPath("polylog", "moves"), nil)
	if err != nil {
		return nil, err
	}
	err = decoded(func(_ io.Writer, all *[]importapi.Report) error {
		reports = slices.DeleteFunc(*all, func(m importapi.Report) bool { return vhost != "" && m.Vhost != vhost })
		return nil
	})(r.Stdout, answer)
	return reports, err
}

func checkMoves(reports []importapi.Report) error {
	for _, m := range reports {
		if m.IsLate {
			return fmt.Errorf("an import %s of vhost %s has stopped, so its figures are old and messages wait", word(m.Kind), word(m.Vhost))
		}
	}
	return nil
}

func printMoves(w io.Writer, reports []importapi.Report, asJSON bool) error {
	if asJSON {
		return json.NewEncoder(w).Encode(reports)
	}
	if len(reports) == 0 {
		return printRows(w, [][]any{{"no import runs beside an old broker"}})
	}
	var rows [][]any
	for _, m := range reports {
		rows = append(append(rows, []any{""}), moveRows(m)...)
	}
	return printRows(w, rows[1:])
}

func moveRows(m importapi.Report) [][]any {
	heading := fmt.Sprintf("vhost %s and %s at %s, %v ago", word(m.Vhost), word(m.Kind), word(m.Source), (time.Duration(m.AgeMillis) * time.Millisecond).Round(time.Second))
	if m.IsLate {
		heading += "; STOPPED"
	}
	if m.LookMillis > 1000 {
		heading += fmt.Sprintf("; idle queues are looked at every %v", time.Duration(m.LookMillis)*time.Millisecond)
	}
	rows := [][]any{{heading}, {""}, {"KIND", "NAME", "CONSUMERS HERE", "THERE", "FLOWS", "WAITING", "CROSSED HERE", "THERE"}}
	var notes [][]any
	for _, r := range m.Rows {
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
	rows = append(append(rows, verdictRows(m)...), []any{""})
	if len(m.Clients) == 0 {
		return append(rows, []any{"the old broker tells of no client"})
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
