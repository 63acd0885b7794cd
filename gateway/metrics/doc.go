// Package metrics serves the broker's metrics to Prometheus.
//
// table.go describes each metric once, for /metrics and for docs/reference/metrics.md. The other
// packages count in plain numbers, which are read at each scrape, and do not import Prometheus.
//
// A name is polylog_<part>_<what>. It ends in its unit (_bytes, _seconds), and a counter in _total.
// Those in rabbitmq.go keep the names that RabbitMQ's boards read. times.go has the histograms, and
// objects.go the table of /metrics/per-object.
package metrics
