package topic

import (
	"context"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/vhostquota"
)

// Quotas returns the quotas of all vhosts.
func (c *Catalog) Quotas() *vhostquota.Quotas { return c.quotas }

func (c *Catalog) openQuotas() {
	c.quotas = vhostquota.New(c.store, c.now)
	sum := func(weigh func(*Topic) int64) func(string) int64 {
		return func(namespace string) (n int64) {
			all, _ := c.List(namespace) // every request that lists topics reports the error
			for _, t := range all {
				n += weigh(t)
			}
			return n
		}
	}
	c.quotas.Count[vhostquota.Topics] = sum((*Topic).countedTopics)
	c.quotas.Count[vhostquota.Partitions] = sum(func(t *Topic) int64 { return c.countedPartitions(t, len(t.Shards)) })
	c.quotas.Count[vhostquota.Shards] = sum(func(t *Topic) int64 { return int64(len(t.Shards)) })
}

// countedTopics returns what the topic adds towards max-topics. Queues and streams have max-queues.
func (t *Topic) countedTopics() int64 {
	if t.IsReadOnly() || t.IsDeclared() || t.isOwnMQTT() {
		return 0
	}
	return 1
}

// countedPartitions returns what the topic adds towards max-partitions if it has n of them. A queue
// counts only if it has asked for partitions, so that Kafka clients cannot lock out reply queues.
func (c *Catalog) countedPartitions(t *Topic, n int) int64 {
	if t.IsReadOnly() || t.IsDeclared() && (n == 1 || t.Priorities != nil) {
		return 0
	}
	if t.isOwnMQTT() { // a client can add partitions, and those count
		n = max(n-c.quotas.OwnPartitions, 0)
	}
	return int64(n)
}

// CheckQuotas returns the error of a quota that keeps a topic from having the given number of
// partitions. The topic either exists, or comes from Spec.Preview.
func (c *Catalog) CheckQuotas(t *Topic, partitions int) error {
	if len(t.Shards) == 0 {
		return c.admit(new(logstore.Txn), nil, t, partitions)
	}
	grown := *t
	grown.Priorities = nil
	return c.admit(new(logstore.Txn), t, &grown, partitions)
}

// admit applies the quotas to a transaction that replaces a topic, or creates one if old is nil.
func (c *Catalog) admit(txn *logstore.Txn, old, next *Topic, partitions int) error {
	topics, added := next.countedTopics(), c.countedPartitions(next, partitions)
	if old != nil {
		topics, added = topics-old.countedTopics(), added-c.countedPartitions(old, len(old.Shards))
	}
	return c.quotas.Of(next.Namespace).AdmitTopics(txn, topics, added)
}

// admitCreation is admit for a new topic. It catches up before it refuses, because another node may
// have deleted a topic, or created this one.
func (c *Catalog) admitCreation(ctx context.Context, txn *logstore.Txn, t *Topic, partitions int) error {
	unstamped := *txn
	if c.admit(txn, nil, t, partitions) == nil {
		return nil
	}
	found, err := c.FindSurely(ctx, t.Namespace, t.Name)
	if err == nil {
		return &ExistsError{found}
	} else if !errtype.Is[*UnknownError](err) {
		return err
	}
	*txn = unstamped
	return c.admit(txn, nil, t, partitions)
}

// AttachRetentionCap sets the function that returns the upper bounds of a topic's retention, which
// are negative if there are none. It is called before the catalog is used.
func (c *Catalog) AttachRetentionCap(f func(*Topic) (millis, bytes int64)) { c.retentionCap = f }

// retentionOf returns the retention in force. A negative value is unlimited.
func (c *Catalog) retentionOf(t *Topic, d Defaults) (millis, bytes int64) {
	millis, bytes = t.number(ConfigRetentionMillis, d.retentionMillis()), t.number(ConfigRetentionBytes, d.RetentionBytes)
	if c.retentionCap == nil {
		return millis, bytes
	}
	capped := func(own, most int64) int64 {
		if most >= 0 && (own < 0 || most < own) {
			return most
		}
		return own
	}
	mostMillis, mostBytes := c.retentionCap(t)
	return capped(millis, mostMillis), capped(bytes, mostBytes)
}
