package cli

import (
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/url"

	"github.com/polylog-broker/polylog/gateway/management/polylog"
)

func diskCommand() Command {
	return apiCall{
		name: "disk", summary: "show disk usage",
		about: "Shows the disk usage of each node, fullest first, and the largest topics across all vhosts.\n" +
			"Works even if the cluster has no majority.\n\n" + needsTag + "monitoring.",
		define: func(fs *flag.FlagSet) apiAction {
			query, asJSON := url.Values{}, fs.Bool("json", false, "print JSON")
			passOn(fs, query, "count", "show the `N` largest topics (default 10)")
			return func(r *apiRequest) error {
				answer, err := r.send(http.MethodGet, apiPath("polylog", "disk")+"?"+query.Encode(), nil)
				if err != nil {
					return err
				}
				defer printWarnings(r.Stderr, answer)
				return r.printAnswer(*asJSON, answer, decoded(printDisks))
			}
		},
	}.command()
}

func printDisks(w io.Writer, d *polylog.Disks) error {
	rows := [][]any{
		{"NODE"}, {"state"}, {"free"}, {"alarm below"},
		{"topics"}, {"dead bytes"}, {"replicated log"}, {"reserves"}, {"set aside"}, {"other files"}, {"outside the data directory"},
	}
	for _, n := range d.Nodes {
		column := diskColumn(n)
		for i := range rows {
			cell := "-"
			if i < len(column) {
				cell = column[i]
			}
			rows[i] = append(rows[i], cell)
		}
	}
	rows = append(rows, []any{""}, []any{"SIZE", "RECORDS", "VHOST", "NAME", "KIND", "ACK POLICY"})
	for _, t := range d.Topics {
		rows = append(rows, []any{inBytes(t.Bytes), t.Records, word(t.Vhost), word(t.Name), t.Kind, t.AckPolicy})
	}
	if d.MoreTopics > 0 {
		rows = append(rows, []any{fmt.Sprintf("%s in %s", inBytes(d.MoreBytes), counted(d.MoreTopics, "further topic"))})
	}
	return printRows(w, rows)
}

// diskColumn returns a node's table cells, for the values that it has reported.
func diskColumn(n polylog.NodeDisk) []string {
	if !n.Running {
		return []string{word(n.Name), "no answer"}
	}
	cells := []string{word(n.Name), "ok", inBytes(n.Free), "-"}
	if n.Full {
		cells[1] = "FULL"
	}
	if n.Min > 0 {
		cells[3] = inBytes(n.Min)
	}
	if u := n.Bytes; u != nil {
		for _, part := range []int64{u.Topics, u.Dead, u.Replicated, u.Reserves, u.SetAside, u.Other, u.Outside} {
			cells = append(cells, inBytes(part))
		}
	}
	return cells
}
