package gateway

import (
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/gateway/internal/importapi"
	"github.com/polylog-broker/polylog/gateway/internal/moves"
	"github.com/polylog-broker/polylog/gateway/internal/stats"
)

func TestAStoppedImportLinksToTheGuideOfItsBroker(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{importapi.KindKafka, importapi.KindRabbitMQ} {
		var l problemList
		l.reportStopped(moves.Stamp{Vhost: "/", Kind: kind})
		var r stats.Report
		r.Problems = l.all
		if got := stats.ProblemsOf([]stats.Report{r}, nil)[0].Manual; !strings.Contains(got, "-"+kind+".md") {
			t.Errorf("an import from %s links to %s", kind, got)
		}
	}
}
