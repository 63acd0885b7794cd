package gateway

import (
	"cmp"

	"github.com/polylog-broker/polylog/gateway/internal/problem"
)

// findOverdueErasure reports that this node has missed the deadline of storage.erase_after.
func (g *Gateway) findOverdueErasure(l *problemList) {
	err := cmp.Or(g.store.ErasureOverdue(), g.views.buried.Overdue())
	if err == nil && g.node != nil {
		err = g.node.ErasureOverdue()
	}
	if err != nil {
		l.report("erasure", problem.Facts{Detail: err.Error()})
	}
}
