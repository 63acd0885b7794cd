package gateway

import "github.com/polylog-broker/polylog/gateway/internal/problem"

// findOverdueErasure reports that this node has missed the deadline of storage.erase_after.
func (g *Gateway) findOverdueErasure(l *problemList) {
	err := g.store.ErasureOverdue()
	if err == nil && g.node != nil {
		err = g.node.ErasureOverdue()
	}
	if err != nil {
		l.report("erasure", problem.Facts{Detail: err.Error()})
	}
}
