package metrics

import (
	"maps"

	"github.com/polylog-broker/polylog/gateway/problem"
)

// problemsByKind has a series for every kind, so that a query can distinguish "none" from "not
// scraped".
var problemsByKind = row{
	Description{"polylog_problems_by_kind", "Problems of this node, of the kinds in docs/reference/problems.md.", Gauge, []string{"kind"}},
	func(s *Snapshot, out func(float64, ...string)) {
		counts := map[string]int64{}
		for _, k := range problem.All() {
			counts[k.Name] = 0
		}
		maps.Copy(counts, s.Problems)
		for kind, n := range counts {
			out(float64(n), kind)
		}
	},
}
