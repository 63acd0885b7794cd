package kafka

import (
	"fmt"
	"strconv"
	"time"

	"github.com/polylog-broker/polylog/gateway/config"
)

// clientSettings returns a line for each broker setting that affects clients and differs from
// Polylog's default. No import copies these, because they belong to the nodes' configuration.
func (s brokerSettings) clientSettings() (lines []string) {
	d := config.Default()
	differs := func(name, key, value, standard string) {
		if s[name] != "" && value != standard {
			lines = append(lines, fmt.Sprintf("the source has %s=%s, which is not copied; set %s=%s on all nodes (default: %s)", name, s[name], key, value, standard))
		}
	}
	plain := func(name, key string, standard any) { differs(name, key, s[name], fmt.Sprint(standard)) }
	duration := func(name string, unit time.Duration, key string, standard time.Duration) {
		const longest = 36500 * 24 * time.Hour // upper limit for any setting, to avoid an overflow
		if n, err := strconv.ParseInt(s[name], 10, 64); err == nil {
			differs(name, key, config.FormatDuration(min(time.Duration(n), longest/unit)*unit), config.FormatDuration(standard))
		}
	}
	plain("auto.create.topics.enable", "kafka.auto_create_topics", d.Kafka.AutoCreate)
	plain("num.partitions", "kafka.partitions", d.Kafka.Partitions)
	differs("message.max.bytes", "kafka.message_max", s["message.max.bytes"]+"B", fmt.Sprintf("%dB", d.Kafka.MessageMax))
	duration("transaction.max.timeout.ms", time.Millisecond, "kafka.transaction_timeout_max", d.Kafka.TransactionMax)
	duration("transactional.id.expiration.ms", time.Millisecond, "kafka.transactional_id_retention", d.Kafka.TransactionalIDs)
	duration("group.min.session.timeout.ms", time.Millisecond, "group.session_timeout_min", d.Group.SessionTimeoutMin)
	duration("group.max.session.timeout.ms", time.Millisecond, "group.session_timeout_max", d.Group.SessionTimeoutMax)
	duration("group.consumer.session.timeout.ms", time.Millisecond, "group.session_timeout", d.Group.SessionTimeout)
	duration("offsets.retention.minutes", time.Minute, "group.offsets_retention", d.Group.Offsets)
	return lines
}
