package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/internal/printable"
	"github.com/polylog-broker/polylog/viewlayer/vhostquota"
)

// statusTimeout limits the wait for a frozen node. A node that has lost its peers responds sooner.
const statusTimeout = time.Minute

func statusCommand() Command {
	return apiCall{
		name: "status", summary: "show the broker's health, nodes and totals",
		about: "Shows the version, totals, nodes, quotas and current problems, even if the cluster has no majority.\n" +
			"Exits with status 1 if the node is unreachable or a problem has the severity error.\n\n" +
			needsLogin + "\nWithout the monitoring tag, the health is unknown and the totals cover only the user's vhosts.",
		define: func(fs *flag.FlagSet) apiAction {
			asJSON := fs.Bool("json", false, "print JSON")
			return func(r *apiRequest) error { return showBrokerStatus(r, *asJSON) }
		},
	}.command()
}

type brokerStatus struct {
	Health  string       `json:"health"` // ok, unknown, or the highest severity among the problems
	Cluster string       `json:"cluster"`
	Node    string       `json:"node"`
	Version string       `json:"version"`
	Totals  brokerTotals `json:"totals"`
	brokerHealth
}

type brokerTotals struct {
	Connections int64 `json:"connections"`
	Channels    int64 `json:"channels"`
	Exchanges   int64 `json:"exchanges"`
	Queues      int64 `json:"queues"` // includes topics
	Consumers   int64 `json:"consumers"`
}

// brokerHealth is the part of the overview that RabbitMQ's API does not have.
type brokerHealth struct {
	Backlog   int64            `json:"backlog"`
	Nodes     []nodeSummary    `json:"nodes,omitzero"`
	Tolerates *stats.Tolerance `json:"tolerates,omitzero"`
	Quotas    []vhostquota.Use `json:"quotas,omitzero"`
	Problems  []stats.Problem  `json:"problems,omitzero"` // errors first
}

type nodeSummary struct {
	Name        string `json:"name"`
	Running     bool   `json:"running"`
	MemoryUsed  int64  `json:"mem_used"`
	MemoryLimit int64  `json:"mem_limit"`
	DiskUsed    int64  `json:"disk_used"`
	DiskFree    int64  `json:"disk_free"`
}

func showBrokerStatus(r *apiRequest, asJSON bool) error {
	ctx, cancel := context.WithTimeout(r.ctx, statusTimeout)
	defer cancel()
	s, err := fetchBrokerStatus(ctx, &r.node)
	if err != nil {
		return err
	}
	if asJSON {
		err = json.NewEncoder(r.Stdout).Encode(s)
	} else {
		err = s.print(r.Stdout)
	}
	if err == nil && s.Health == stats.SeverityError {
		err = fmt.Errorf("the broker reports %s", counted(len(s.Problems), "problem"))
	}
	return err
}

func fetchBrokerStatus(ctx context.Context, node *nodeClient) (*brokerStatus, error) {
	answer, err := node.ask(ctx, http.MethodGet, apiPath("overview"))
	if err != nil {
		return nil, err
	}
	var overview struct {
		Cluster string        `json:"cluster_name"`
		Node    string        `json:"node"`
		Version string        `json:"product_version"`
		Totals  brokerTotals  `json:"object_totals"`
		Polylog *brokerHealth `json:"polylog"`
	}
	if decode(answer, &overview) != nil || overview.Polylog == nil { // RabbitMQ uses the same port
		return nil, fmt.Errorf("the server at %s is not a Polylog node", node.address)
	}
	s := &brokerStatus{"ok", overview.Cluster, overview.Node, overview.Version, overview.Totals, *overview.Polylog}
	if s.Nodes == nil { // the problems are hidden from this user too
		s.Health, s.Problems = "unknown", nil
	} else if len(s.Problems) > 0 {
		s.Health = s.Problems[0].Severity
	}
	return s, nil
}

func (s *brokerStatus) print(w io.Writer) error {
	health := s.Health
	if s.Nodes == nil {
		health += " (nodes and problems require the monitoring tag)"
	}
	rows := [][]any{
		{"health", health}, {"cluster", word(s.Cluster)}, {"node", word(s.Node)}, {"version", printable.Line(cmp.Or(s.Version, "-"))},
		{"connections", s.Totals.Connections}, {"exchanges", s.Totals.Exchanges}, {"queues and topics", s.Totals.Queues},
		{"consumers", s.Totals.Consumers}, {"backlog", counted(s.Backlog, "message")},
	}
	if s.Tolerates != nil {
		rows = append(rows, []any{"tolerates", counted(max(s.Tolerates.Failures, 0), "node failure")})
	}
	if s.Nodes != nil {
		rows = append(rows, []any{""}, []any{"NODE", "STATE", "MEMORY", "MEMORY LIMIT", "DISK USED", "DISK FREE"})
	}
	for _, n := range s.Nodes {
		if n.Running {
			rows = append(rows, []any{word(n.Name), "running", inBytes(n.MemoryUsed), inBytes(n.MemoryLimit), inBytes(n.DiskUsed), inBytes(n.DiskFree)})
		} else {
			rows = append(rows, []any{word(n.Name), "unreachable", "-", "-", "-", "-"})
		}
	}
	if len(s.Quotas) > 0 {
		rows = append(rows, []any{""}, []any{"VHOST", "QUOTA", "USED", "LIMIT", "STATE"})
	}
	for _, q := range s.Quotas {
		rows = append(rows, []any{word(q.Vhost), word(q.Name), inUnitOf(q.Name, q.Used), inUnitOf(q.Name, q.Limit), word(q.State)})
	}
	for _, p := range s.Problems {
		label, advice := p.Kind, p.NextStep
		if p.Node != "" {
			label += ", " + p.Node
		}
		if p.Manual != "" {
			advice += " See " + p.Manual
		}
		rows = append(rows, []any{""}, []any{printable.Line(fmt.Sprintf("%s (%s): %s", p.Severity, label, p.Problem))}, []any{"  " + printable.Line(advice)})
	}
	return printRows(w, rows)
}
