package server

import (
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/gateway/migration/importstate"
	"github.com/polylog-broker/polylog/gateway/problem"
	"github.com/polylog-broker/polylog/internal/printable"
)

// findImportProblems reports the migrations whose importer has not sent a status for a while, or
// has recently noticed a loss.
func (g *Gateway) findImportProblems(l *problemList) {
	if !g.opened.Load() {
		return
	}
	reported := map[[2]string]bool{} // a vhost can have several imports from Kafka
	for _, stamp := range importstate.Stamps(g.store, g.now()) {
		if key := [2]string{stamp.Vhost, stamp.Kind}; stamp.IsLate() && !reported[key] {
			reported[key] = true
			l.reportStopped(stamp)
		}
		if stamp.Kind == importapi.KindRabbitMQ {
			g.views.imports.EachLoss(stamp.Vhost, g.now().Add(-incidentLife), func(name, what string) {
				l.report("import-loss", problem.Facts{Vhost: stamp.Vhost, Name: name, Detail: printable.Line(what)})
			})
		}
	}
}

func (l *problemList) reportStopped(stamp importstate.Stamp) {
	at := len(l.all)
	l.report("import-stopped", problem.Facts{Vhost: stamp.Vhost, Detail: stamp.Kind})
	if stamp.Kind == importapi.KindKafka && at < len(l.all) { // an accepted problem is not listed
		l.all[at].Manual = "docs/migrate/from-kafka.md#steps"
	}
}
