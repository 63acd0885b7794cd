package polylog

import (
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/gateway/web/httpcall"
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

// previewChange describes a change that is not made.
func (c *call) previewChange(t, altered *topic.Topic, changes []topic.Change, partitions int, effects []api.Effect) (any, error) {
	p := ChangePreview{Topic: c.summarizeWarning(altered), DryRun: true}
	p.Effects = effects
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
	n, err := c.Forecast().CountDeletable(c.Ctx, altered)
	if err == nil {
		p.WouldDelete, p.WouldDeleteUnread = n[0].Records, n[0].Unread
	}
	return p, err
}

// deleteWithEffects adds a preview to deleteTopic. A conditional deletion has none.
func deleteWithEffects(p *httpcall.Parameters) topicAction {
	isConditional, remove := p.Has("if-empty") || p.Has("as-queue"), deleteTopic(p)
	return func(c *call, t *topic.Topic) (any, error) {
		if isConditional && p.IsDryRun() {
			return nil, httpcall.ErrNoDryRun
		}
		if isConditional || checkChangeable(t) != nil {
			return remove(c, t)
		}
		effects, err := c.Confirm(c.effectsOfDeletion(t))
		if err != nil {
			return nil, err
		}
		if p.IsDryRun() {
			last := ChangePreview{Topic: c.summarize(t), DryRun: true}
			last.Effects, last.Warnings, last.WouldDelete = effects, c.Queues.AtStake(c.Ctx, t), last.Records
			return last, nil
		}
		answer, err := remove(c, t)
		if last, ok := answer.(Topic); ok {
			last.Effects = effects
			answer = last
		}
		return answer, err
	}
}

// effectsOfDeletion names the records and the readers of a topic.
func (c *call) effectsOfDeletion(t *topic.Topic) (effects []api.Effect, _ error) {
	add := func(kind, name string, messages int64, format string, args ...any) {
		effects = append(effects, api.Effect{Kind: kind, Vhost: t.Namespace, Name: name, Messages: messages, Named: true, Text: fmt.Sprintf(format, args...)})
	}
	if n := c.Records(t); n > 0 {
		add("deleted", t.Name, n, "the %s %q loses %s, for all protocols", kindOf(t), t.Name, api.Counted(n, "stored record"))
	}
	if q, err := c.Queues.Find(t.Namespace, t.Name, ""); err == nil {
		if n := q.Consumers(); n > 0 {
			add("consumers", t.Name, 0, "the %s %q loses %s", kindOf(t), t.Name, api.Counted(n, "AMQP consumer"))
		}
		if t.IsQueue() {
			if n, _ := q.CountPurge(c.Ctx); n.Kept > 0 { // a queue that cannot be purged can still be deleted
				add("deleted", topic.UndeliveredName, n.Kept, "the queue %s loses %s of this queue", topic.UndeliveredName, api.Counted(n.Kept, "message"))
			}
		}
	}
	if n := c.Sessions.Subscribers(t); n > 0 {
		add("sessions", t.Name, 0, "the %s %q loses %s", kindOf(t), t.Name, api.Counted(int64(n), "MQTT session"))
	}
	groups, err := c.groupsOf(t)
	for _, g := range groups {
		lag := c.progress(&g, t).Lag
		add("skipped", g.Name, lag, "the group %q loses its offsets and %s", g.Name, api.Counted(lag, "unread record"))
	}
	return effects, err
}

// effectsOfGroupDeletion counts the records that the group would never get.
func (c *call) effectsOfGroupDeletion(name string) (effects []api.Effect, _ error) {
	g, err := c.Groups.Summary(c.Vhost, name)
	if err != nil {
		return nil, err
	}
	for _, p := range c.describeGroup(&g).Topics {
		if p.Lag > 0 && !p.Competes && !p.RolledBack { // the queue keeps those messages
			text := fmt.Sprintf("the group %q loses its offsets and %s of %q", name, api.Counted(p.Lag, "unread record"), p.Topic)
			effects = append(effects, api.Effect{Kind: "skipped", Vhost: c.Vhost, Name: name, Part: p.Topic, Messages: p.Lag, Named: true, Text: text})
		}
	}
	return effects, nil
}
