package standby

import (
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// AgeMetric is the metric that the shipped alert rule watches.
const AgeMetric = "polylog_standby_snapshot_age_seconds"

func (f *Follower) Metrics() http.Handler {
	began, r := time.Now(), prometheus.NewRegistry()
	gauge := func(name, help string, read func() float64) {
		r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, read))
	}
	counter := func(name, help string, read func() int64) {
		r.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{Name: name, Help: help}, func() float64 { return float64(read()) }))
	}
	gauge(AgeMetric, "Age of the standby's snapshot, or of the process if there is none.", func() float64 {
		if s := f.Current(); s != nil {
			return max(time.Since(s.Time), 0).Seconds()
		}
		return time.Since(began).Seconds()
	})
	gauge("polylog_standby_snapshot_bytes", "Size of the standby's snapshot, or 0 if there is none.", func() float64 {
		if s := f.Current(); s != nil {
			return float64(s.Bytes())
		}
		return 0
	})
	counter("polylog_standby_downloaded_bytes_total", "Bytes of snapshots that were downloaded.", f.downloaded.Load)
	counter("polylog_standby_failures_total", "Updates that failed.", f.failures.Load)
	r.MustRegister(collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(r, promhttp.HandlerOpts{}))
	return mux
}
