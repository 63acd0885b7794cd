package group

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/internal/cutover"
	"github.com/polylog-broker/polylog/viewlayer/sharefail"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// The share group that is named after a queue replaces the queue's AMQP consumers. The queue alone
// decides what happens to a record that fails, so the group's own settings for that are refused.

// queueKeys maps each setting that a queue overrides to the queue's policy key.
var queueKeys = map[string]string{
	shareLimit: "delivery-limit", sharefail.TopicName: "dead-letter-exchange",
	sharefail.RetryMin: "delayed-retry-min", sharefail.RetryMax: "delayed-retry-max",
}

// checkedMark is stored like a setting, next to those of queueKeys. Earlier releases accepted and
// ignored these settings on a queue. They lack the mark, so that an upgrade stops no worker.
const checkedMark = "polylog.checked"

// namesake returns the queue after which a group is named, or nil.
func (c *Coordinator) namesake(n groupName) *topic.Topic {
	if t, err := c.opts.Topics.FindKafka(n.namespace, n.group); err == nil && t.IsQueue() {
		return t
	}
	if t, err := c.opts.Topics.Find(n.namespace, n.group); err == nil && t.IsQueue() {
		return t
	}
	return nil
}

// overriddenBy returns a *SettingError if a setting would have no effect on the queue.
func overriddenBy(queue *topic.Topic, name, value string) error {
	switch value = strings.TrimSpace(value); {
	case queue == nil:
	case name == shareStart && value != "earliest":
		return &SettingError{name, fmt.Sprintf("the group consumes the queue %q, and begins with its first ready message", queue.Name)}
	case isForQueue(name, value):
		return &SettingError{name, fmt.Sprintf("the group consumes the queue %q, whose policy key %s applies instead", queue.Name, queueKeys[name])}
	}
	return nil
}

func isForQueue(name, value string) bool { return queueKeys[name] != "" && value != "" && value != "0" }

// Overridden returns the names of a group's stored settings that its queue overrides. Such settings
// are older than the queue, or come from an earlier release.
func (c *Coordinator) Overridden(namespace, group string) []string {
	n := groupName{namespace, group}
	set, _, _ := c.storedSettings(n) // Settings reports the error
	if names := forQueue(set); len(names) > 0 && c.namesake(n) != nil {
		return names
	}
	return nil
}

func forQueue(set map[string]string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(set)), func(name string) bool { return !isForQueue(name, strings.TrimSpace(set[name])) })
}

// defaultLock returns the default lock duration of a queue's group, which is the queue's consumer
// timeout. The protocol's longest duration stands for no timeout.
func (c *Coordinator) defaultLock(queue *topic.Topic) time.Duration {
	const longest = math.MaxInt32 * time.Millisecond
	if c.opts.Shares != nil {
		if timeout := c.opts.Shares.ConsumerTimeout(queue); timeout > 0 {
			return min(timeout, longest)
		}
	}
	return longest
}

// IsLeftByRollback reports whether a consumer group is named after a queue, has no members, and has
// no position that the queue lacks. The queue's share group then replaces it.
func (c *Coordinator) IsLeftByRollback(namespace, group string) bool {
	n := groupName{namespace, group}
	h, _, err := c.storedHead(n)
	if err != nil || h.writes == 0 || h.kind == Share || h.members > 0 || c.opts.Shares == nil || c.namesake(n) == nil {
		return false
	}
	bookmarks, err := c.storedBookmarks(n)
	if err != nil || c.refuseIfMovedTo(n) != nil {
		return false
	}
	settled := map[TopicPartition]int64{}
	err = c.opts.Shares.EachSharePosition(c.ctx, namespace, []string{group}, func(_ string, id topic.ID, partition int, start, _ int64) {
		settled[TopicPartition{id, int32(partition)}] = start
	})
	return err == nil && !slices.ContainsFunc(bookmarks, func(b Bookmark) bool {
		start, isInQueue := settled[b.TopicPartition]
		return c.opts.TopicExists(b.Topic) && !strings.HasPrefix(b.Metadata, cutover.RollbackMark) && (!isInQueue || b.Offset > start)
	})
}
