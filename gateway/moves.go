package gateway

import (
	"github.com/polylog-broker/polylog/gateway/internal/moves"
	"github.com/polylog-broker/polylog/gateway/internal/problem"
)

// findStoppedImports reports the moves of which no import has told for a while.
func (g *Gateway) findStoppedImports(l *problemList) {
	if !g.opened.Load() {
		return
	}
	for _, stamp := range moves.Stamps(g.store, g.now()) {
		if stamp.IsLate() {
			l.report("import-stopped", problem.Facts{Vhost: stamp.Vhost, Detail: stamp.Kind})
		}
	}
}
