package server

import (
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/gateway/migration/importstate"
	"github.com/polylog-broker/polylog/gateway/problem"
)

// findStoppedImports reports the migrations whose importer has not sent a status for a while.
func (g *Gateway) findStoppedImports(l *problemList) {
	if !g.opened.Load() {
		return
	}
	reported := map[[2]string]bool{} // a vhost can have several imports from Kafka
	for _, stamp := range importstate.Stamps(g.store, g.now()) {
		if key := [2]string{stamp.Vhost, stamp.Kind}; stamp.IsLate() && !reported[key] {
			reported[key] = true
			l.reportStopped(stamp)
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
