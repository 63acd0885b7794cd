package metrics

// The states of a link between two Erlang nodes, as RabbitMQ reports them.
const (
	linkPending = 1
	linkUp      = 3
)

// alertRows are the series that RabbitMQ's standard alert rules use, but its dashboards do not.
var alertRows = []row{
	sumOf(unroutableDropped, "rabbitmq_channel_messages_unroutable_dropped_total"),
	sumOf(unroutableReturned, "rabbitmq_channel_messages_unroutable_returned_total"),
	gauge("rabbitmq_alarms_file_descriptor_limit", "1 while the limit on open files or limits.connections rejects new connections.",
		func(s *Snapshot) int64 { return one(s.AtConnectionLimit) }),
	gauge("rabbitmq_unreachable_cluster_peers_count", "Other nodes of the cluster that are stopped or unresponsive.",
		func(s *Snapshot) (n int64) {
			for _, responds := range s.Peers {
				n += one(!responds)
			}
			return n
		}),
	{
		Description{"erlang_vm_dist_node_state", "3 if the other node responds, and otherwise 1.", Gauge, []string{"peer"}},
		func(s *Snapshot, out func(float64, ...string)) {
			for name, responds := range s.Peers {
				if responds {
					out(linkUp, name)
				} else {
					out(linkPending, name)
				}
			}
		},
	},
}

// sumOf returns a row without labels that adds up the series of another row.
func sumOf(r row, name string) row {
	return row{Description{name, r.Help, r.Kind, nil}, func(s *Snapshot, out func(float64, ...string)) {
		var sum float64
		r.read(s, func(v float64, _ ...string) { sum += v })
		out(sum)
	}}
}
