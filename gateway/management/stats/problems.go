package stats

import (
	"cmp"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/problem"
)

// Problem is a condition that an operator should fix.
type Problem struct {
	Kind     string `json:"kind"`
	Severity string `json:"severity"`
	Node     string `json:"node,omitempty"` // empty if the problem concerns the whole cluster
	Problem  string `json:"problem"`
	NextStep string `json:"next_step"`
	Manual   string `json:"manual,omitempty"` // the page that explains it, such as docs/operate/tls.md
	// CountedSince is when the count of past losses in the problem's text began, in Unix ms.
	CountedSince int64 `json:"counted_since_ms,omitempty"`
}

// A problem is an error if clients or messages suffer from it now.
const (
	SeverityError   = "error"
	SeverityWarning = "warning"
)

// Tolerance says how many more nodes may fail without stopping writes.
type Tolerance struct {
	Failures int      `json:"failures"`
	Reasons  []string `json:"reasons"`
	Holders  []string `json:"holders,omitempty"` // the nodes that hold a replica of the replicated log
	// FewReplicas means that cluster.replicas tolerates no failure, however many nodes there are.
	FewReplicas bool `json:"-"`
}

// nextStep says how a cluster of the given size can be made to tolerate a failure.
func (t *Tolerance) nextStep(nodes int) string {
	step := problem.Find("tolerance").Step
	if t.FewReplicas {
		step = "Set cluster.replicas to 3 on all nodes, and restart them one at a time."
	}
	if nodes < 3 {
		step += " Add nodes until there are three."
	}
	return step
}

// ProblemsOf returns the problems of all nodes, errors first. The first report is this node's. t is
// nil on a single node.
func ProblemsOf(reports []Report, t *Tolerance) []Problem {
	all := []Problem{}
	// Without a majority no node can be removed or added, so only that problem's step works.
	step := func(withMajority string) string {
		if i := slices.IndexFunc(reports[0].Problems, func(p Problem) bool { return p.Kind == "majority" }); i >= 0 {
			return cmp.Or(reports[0].Problems[i].NextStep, problem.Find("majority").Step)
		}
		return withMajority
	}
	for _, r := range reports {
		all = append(all, r.Problems...)
		if r.Err != nil {
			all = append(all, Problem{Kind: "node", Severity: SeverityError, Node: r.Name,
				Problem:  "Node " + r.Name + " is not running, or this node cannot reach it.",
				NextStep: step("Restart the node, or check the network. If its machine is permanently lost, run 'polylog cluster remove " + r.Name + "' and add a new node.")})
		}
	}
	if t != nil && t.Failures < 1 && len(reports) > 1 {
		all = append(all, Problem{Kind: "tolerance", Severity: SeverityWarning,
			Problem:  "The cluster cannot tolerate a further failure: " + strings.Join(t.Reasons, "; ") + ".",
			NextStep: step(t.nextStep(len(reports)))})
	}
	for i := range all {
		if page := problem.Find(all[i].Kind).Manual; page != "" {
			all[i].Manual = cmp.Or(all[i].Manual, "docs/"+page)
		}
	}
	slices.SortFunc(all, func(a, b Problem) int {
		return cmp.Or(cmp.Compare(a.Severity, b.Severity), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Problem, b.Problem))
	})
	return slices.Compact(all) // every node reports the cluster-wide problems, so remove the duplicates
}
