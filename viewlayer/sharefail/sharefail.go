// Package sharefail defines what a Kafka share group does with records that fail: the settings for
// dead-letter topics (KIP-1191) and for delayed retries. Package group stores a group's settings,
// package kafka changes the broker's, and package queue applies both.
package sharefail

import (
	"strings"

	"github.com/polylog-broker/polylog/logstore"
)

// The settings of a group. The two for retries are Polylog's own.
const (
	TopicName  = "errors.deadletterqueue.topic.name"
	CopyRecord = "errors.deadletterqueue.copy.record.enable"
	RetryMin   = "share.delayed.retry.min.ms"
	RetryMax   = "share.delayed.retry.max.ms"
)

// TopicEnable is the setting by which a topic accepts the dead letters of share groups.
const TopicEnable = "errors.deadletterqueue.group.enable"

// Terms are a group's settings for records that fail.
type Terms struct {
	Topic              string // the Kafka name of the dead-letter topic; empty: none
	Copies             bool   // a dead letter has the record's key and value
	RetryMin, RetryMax int64  // ms; a RetryMin of 0 means no delay
	// Unchanged is the condition that the group's settings are still the same.
	Unchanged logstore.Condition
}

// BrokerSetting is a broker setting that clients change at runtime (KIP-226).
type BrokerSetting struct {
	Name, Default string
	// Key has the value for all brokers. A longer key has the value that was set for one broker.
	Key string
}

// AutoCreate says whether the broker creates a missing dead-letter topic.
func AutoCreate() BrokerSetting {
	return BrokerSetting{"errors.deadletterqueue.auto.create.topics.enable", "false", "kafka/dlq-create/"}
}

// NamePrefix is the text with which the name of a dead-letter topic must begin.
func NamePrefix() BrokerSetting {
	return BrokerSetting{"errors.deadletterqueue.topic.name.prefix", "dlq.", "kafka/dlq-prefix/"}
}

// Value returns the setting's value. Any node may write a dead letter, so a value for one broker
// applies to all of them. It overrides the value that was set for all brokers.
func (b BrokerSetting) Value(s *logstore.Store) string {
	value := b.Default
	s.Scan(b.Key, func(_ string, stored []byte) bool {
		value = strings.TrimSpace(string(stored))
		return true
	})
	return value
}
