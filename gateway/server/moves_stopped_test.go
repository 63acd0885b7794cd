package server

import (
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/gateway/migration/importstate"
)

func TestAStoppedImportLinksToTheGuideOfItsBroker(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{importapi.KindKafka, importapi.KindRabbitMQ} {
		var l problemList
		l.reportStopped(importstate.Stamp{Vhost: "/", Kind: kind})
		var r stats.Report
		r.Problems = l.all
		if got := stats.ProblemsOf([]stats.Report{r}, nil)[0].Manual; !strings.Contains(got, "-"+kind+".md") {
			t.Errorf("an import from %s links to %s", kind, got)
		}
	}
}
