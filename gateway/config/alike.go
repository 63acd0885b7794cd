package config

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// alike lists the settings that affect cluster-wide state, for which the leader's or the responding
// node's value applies. Users are compared by a digest, because the values are published.
var alike = []string{
	"queue.counter_headers", "undelivered.time", "undelivered.bytes", "storage.pinned_revision", "storage.erase_after",
	"tier.default", "tier.local_time", "tier.object_min", "tier.keep", "tier.snapshot_interval",
	"cluster.replicas", "cluster.stream_bytes", "cluster.backlog_bytes", "cluster.gone_after",
	"retention.time", "retention.bytes", "retention.tombstones", "group.offsets_retention",
	"kafka.auto_create_topics", "kafka.partitions", "kafka.producer_retention",
	"kafka.transaction_timeout_max", "kafka.transactional_id_retention",
	"mqtt.partitions", "mqtt.session_expiry_max", "queue.requeue", "vhosts", "remotes",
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
	// 1.0.0-rc.1 has another default, and its nodes would advise an upgraded node to go back to it.
	// They compare only equal names, so the name differs from the key.
	values["the setting queue.ack_policy"] = c.Queue.AckPolicy
	values["users"] = digestOf(c.Users)
	roleSum := sha256.Sum256([]byte(roles{&c.Roles}.text()))
	values["roles"] = fmt.Sprintf("%d with the digest %x", len(c.Roles), roleSum[:4])
	values["logins"] = c.Logins.summary()
	return values
}

// digestOf returns a digest of the names and permissions of some users. It omits their passwords,
// because anybody who reads the digest could test passwords against it.
func digestOf(users []User) string {
	var lines []string
	for _, u := range users {
		lines = append(lines, fmt.Sprintf("%q %q %q %q %t", u.Name, u.Vhosts, u.Tags, u.Permissions, u.LoopbackOnly))
	}
	slices.Sort(lines)
	sum := sha256.Sum256([]byte(strings.Join(lines, "\n")))
	return fmt.Sprintf("%d with the digest %x", len(users), sum[:4])
}

// NamesVhost reports whether Alike's value for the key "vhosts" contains a name.
func NamesVhost(value, name string) bool {
	var names []string
	return yaml.Unmarshal([]byte(value), &names) == nil && slices.Contains(names, name)
}
