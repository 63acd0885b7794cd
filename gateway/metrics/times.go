package metrics

import "github.com/polylog-broker/polylog/logstore/timing"

type distribution struct {
	count  uint64
	sum    float64
	upTo   map[float64]uint64
	labels []string
}

func inSeconds(c timing.Counts, labels ...string) distribution {
	d := distribution{c.All, c.Seconds, map[float64]uint64{}, labels}
	for i, bound := range timing.Bounds {
		d.upTo[bound.Seconds()] = c.UpTo[i]
	}
	return d
}

type histogram struct {
	Description
	read func(s *Snapshot) []distribution
}

var histograms = []histogram{
	{
		Description{"polylog_confirm_seconds", "Time from the arrival of a message to its confirm. Messages that are stored together count with the time of the first.", Histogram, []string{"protocol"}},
		func(s *Snapshot) (all []distribution) {
			for protocol, counts := range s.Confirms {
				all = append(all, inSeconds(counts, protocol))
			}
			return all
		},
	},
	{
		Description{"polylog_log_sync_seconds", "Time of each sync that polylog_log_syncs_total counts.", Histogram, nil},
		func(s *Snapshot) []distribution { return []distribution{inSeconds(s.Times.Syncs)} },
	},
	packTimes,
	{
		Description{"rabbitmq_message_size_bytes", "Sizes of the bodies published by AMQP.", Histogram, []string{"protocol"}},
		messageSizes,
	},
}

var busyRow = row{
	Description{"polylog_busy_seconds_total", "Busy time of each stage of a write: ordering, writing, syncing, and in a cluster replicating.", Counter, []string{"stage"}},
	func(s *Snapshot, out func(float64, ...string)) {
		out(s.Times.Ordering.Seconds(), "ordering")
		out(s.Times.Writing.Seconds(), "writing")
		out(s.Times.Syncing.Seconds(), "syncing")
		if s.Cluster != nil {
			out(s.Cluster.Saturated.Seconds(), "replicating")
		}
	},
}
