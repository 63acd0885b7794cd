package metrics

import "github.com/polylog-broker/polylog/logstore/budget"

var memoryRows = []row{
	gauge("polylog_memory_limit_bytes", "The budget of clients: limits.memory, less the share of replication in a cluster.",
		func(s *Snapshot) int64 { return s.Memory.Limit }),
	{
		Description{"polylog_memory_used_bytes", "Memory held or reserved for clients. Back-pressure begins at three quarters of the limit.", Gauge, []string{"kind"}},
		func(s *Snapshot, out func(float64, ...string)) {
			for k := range budget.Kinds {
				out(float64(s.Memory.Used[k]), k.String())
			}
		},
	},
	gauge("polylog_memory_state_bytes", "Memory in use outside the budget: queues, subscriptions, connections and caches. It is measured at each garbage collection.",
		func(s *Snapshot) int64 { return s.Memory.State }),
	gauge("polylog_memory_state_limit_bytes", "The state at which new queues, topics, bindings, subscriptions and groups are refused.",
		func(s *Snapshot) int64 { return s.Memory.StateLimit }),
	counter("polylog_memory_state_refusals_total", "Requests refused at the state's limit.",
		func(s *Snapshot) int64 { return s.Memory.StateRefusals }),
	gauge("polylog_memory_waiting", "Requests and deliveries that wait for memory.",
		func(s *Snapshot) int64 { return s.Memory.Waiting }),
	counter("polylog_memory_waits_total", "Requests and deliveries that had to wait for memory.",
		func(s *Snapshot) int64 { return s.Memory.Waits }),
	counter("polylog_memory_evictions_total", "Connections closed because they stalled with memory that others waited for.",
		func(s *Snapshot) int64 { return s.Memory.Evictions }),
}
