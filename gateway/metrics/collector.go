package metrics

import (
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// collector adapts the table of metrics to Prometheus. It does not change after the first request.
type collector struct {
	read  func() *Snapshot
	descs []*prometheus.Desc // one for each row, followed by one for each histogram
}

func (c *collector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range c.descs {
		out <- d
	}
}

func (c *collector) Collect(out chan<- prometheus.Metric) {
	s := c.read()
	for i, r := range rows {
		kind := prometheus.GaugeValue
		if r.Kind == Counter {
			kind = prometheus.CounterValue
		}
		r.read(s, func(v float64, labels ...string) {
			out <- prometheus.MustNewConstMetric(c.descs[i], kind, v, labels...)
		})
	}
	for i, h := range histograms {
		for _, d := range h.read(s) {
			out <- prometheus.MustNewConstHistogram(c.descs[len(rows)+i], d.count, d.sum, d.upTo, d.labels...)
		}
	}
}

// Handler serves the metrics of the broker, the Go runtime and the process. It calls read for each
// request.
func Handler(read func() *Snapshot) http.Handler {
	c := &collector{read: read}
	for _, d := range Table() {
		c.descs = append(c.descs, prometheus.NewDesc(d.Name, d.Help, d.Labels, nil))
	}
	reg := prometheus.NewRegistry()
	reg.MustRegister(c, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return &handler{promhttp.HandlerFor(reg, promhttp.HandlerOpts{}), c}
}

type handler struct {
	http.Handler
	collector *collector
}
