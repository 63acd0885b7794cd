package config

import (
	"slices"

	"go.yaml.in/yaml/v4"
)

// alike are the keys that act on what the nodes of a cluster share, each with the value of
// whichever node leads or is asked. Users are left out, because the values are published.
var alike = []string{
	"queue.counter_headers",
	"tier.default", "tier.local_time", "tier.object_min", "tier.keep", "tier.snapshot_interval",
	"cluster.replicas", "cluster.stream_bytes", "cluster.backlog_bytes", "cluster.gone_after",
	"queue.ack_policy", "retention.time", "retention.bytes", "retention.tombstones", "group.offsets_retention",
	"kafka.auto_create_topics", "kafka.partitions", "kafka.producer_retention",
	"kafka.transaction_timeout_max", "kafka.transactional_id_retention",
	"mqtt.partitions", "mqtt.session_expiry_max", "queue.requeue", "vhosts",
	"mqtt.backlog_time", "mqtt.backlog_bytes", "mqtt.backlog_records", "mqtt.rules",
}

// Alike returns the settings that should be the same on all nodes of a cluster, by key.
func (c *Config) Alike() map[string]string {
	values := map[string]string{}
	for _, s := range c.settings() {
		if slices.Contains(alike, s.key) {
			values[s.key] = s.to.text()
		}
	}
	return values
}

// NamesVhost reports whether the value that Alike gives for the key vhosts has a name.
func NamesVhost(value, name string) bool {
	var names []string
	return yaml.Unmarshal([]byte(value), &names) == nil && slices.Contains(names, name)
}
