package kafka

import (
	"time"

	"github.com/polylog-broker/polylog/gateway/importer/importmetrics"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
)

// kafkaStats is an immutable snapshot of the job's state after a round.
type kafkaStats struct {
	rows      []importapi.Row
	hasFailed bool
	succeeded time.Time // when the last successful round ended; zero before the first
}

// publishStats is called after each round. failure is that round's error, or nil.
func (k *Kafka) publishStats(failure error) {
	if k.Metrics == "" {
		return
	}
	f := &kafkaStats{rows: k.newReport(failure).Rows, hasFailed: failure != nil, succeeded: time.Now()}
	if f.hasFailed {
		f.succeeded = k.lastStats().succeeded
	}
	k.stats.Store(f)
}

func (k *Kafka) lastStats() kafkaStats {
	if f := k.stats.Load(); f != nil {
		return *f
	}
	return kafkaStats{}
}

// isJoined reports whether the importer is in contact with both brokers. It is also false while a
// round hangs.
func (f kafkaStats) isJoined() bool {
	return !f.hasFailed && time.Since(f.succeeded) < importapi.ReportLate
}

func (k *Kafka) isReady() bool { return k.lastStats().isJoined() }

func (k *Kafka) fillMetrics(p *importmetrics.Page) {
	var (
		isJoined  = p.Define("joined", "gauge", "1 if the last comparison has reached both brokers, and 0 if it has failed or is overdue.")
		lookAge   = p.Define("look_age_seconds", "gauge", "The time since this importer last compared the brokers.")
		conflicts = p.Define("conflicts", "gauge", "Topics and groups with an error, which `polylog import status` or a warning names.")
		waiting   = p.Define("waiting_messages", "gauge", "Offsets of a topic that are waiting to be copied, by direction.")
		crossed   = p.Define("crossed_total", "counter", "Copied records.")
		verdicts  = p.Define("verdicts", "gauge", "Topics and groups that may move, have moved or must wait.")
		losses    = p.Define("losses", "gauge", "Topics from which a broker has removed messages before they were forwarded.")
	)
	f, vhost, troubles := k.lastStats(), importmetrics.Label("vhost", k.Vhost), 0
	isJoined.Add(vhost, f.isJoined())
	if f.succeeded.IsZero() {
		return
	}
	lookAge.Add(vhost, time.Since(f.succeeded).Seconds())
	judged, lost := map[[2]string]int{}, 0
	for _, row := range f.rows {
		if time.Since(f.succeeded) > importapi.VerdictLife {
			row.Withhold("the brokers have not been compared recently")
		}
		judged[[2]string{row.Kind, row.Verdict}]++
		lost += min(len(row.Lost), 1)
		if row.Trouble != "" {
			troubles++
		}
		if row.Kind == "topic" && (row.Flow == importapi.FlowsHere || row.Flow != "" && k.Back) {
			labels := vhost + "," + importmetrics.Label("topic", row.Name)
			waiting.Add(labels+","+importmetrics.Label("to", row.Flow), row.Waiting)
			crossed.Add(labels+`,to="here"`, row.CrossedHere)
			crossed.Add(labels+`,to="there"`, row.CrossedThere)
		}
	}
	conflicts.Add(vhost, troubles)
	losses.Add(vhost, lost)
	for _, kind := range []string{"topic", "group"} {
		for _, verdict := range []string{importapi.MayMove, importapi.HasMoved, importapi.MustWait} {
			verdicts.Add(vhost+","+importmetrics.Label("kind", kind)+","+importmetrics.Label("verdict", verdict), judged[[2]string{kind, verdict}])
		}
	}
}
