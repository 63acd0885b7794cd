package polylog

import (
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// ChangePreview is the response to a dry run of topic set. It describes the topic with the new
// settings, and with the records that it has now.
type ChangePreview struct {
	Topic
	DryRun      bool  `json:"dry_run"`
	WouldDelete int64 `json:"would_delete"`
	// WouldDeleteUnread counts the deleted records that a group or MQTT session has not read.
	WouldDeleteUnread int64 `json:"would_delete_unread"`
}

// previewChange validates a change and counts the records that it would delete.
func (c *call) previewChange(t *topic.Topic, changes []topic.Change, partitions int) (any, error) {
	altered, err := c.Topics.Preview(t, changes)
	if err != nil {
		return nil, err
	}
	p := ChangePreview{Topic: c.summarizeWarning(altered), DryRun: true}
	p.Partitions = max(p.Partitions, partitions)
	if slices.ContainsFunc(changes, isOfCapture) {
		p.Warnings = append(p.Warnings, c.captureWarnings(altered)...)
	}
	if altered.Compacts() {
		p.Warnings = append(p.Warnings, "the count excludes compaction, which keeps only the latest record of each key")
	}
	if p.Partitions > len(t.Shards) && t.Priorities != nil {
		p.Warnings = append(p.Warnings, "the queue would ignore message priorities, because it would be partitioned by key")
	}
	p.WouldDelete, p.WouldDeleteUnread, err = c.Queues.CountDeletable(c.Ctx, altered, c.Defaults)
	return p, err
}
