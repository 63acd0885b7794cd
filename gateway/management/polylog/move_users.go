package polylog

import (
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/gateway/links"
	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// This file checks that a queue's current consumers can follow it to a Kafka group.

const idleLinkWarning = "another broker's federation link is connected but idle, so its queue is unknown; " +
	"check that broker's policies, because a federated queue gets nothing from a queue that is moved"

// checkConsumers refuses to move a queue that a link consumes, unless the move is forced. It warns
// about users that could not read the group's topics.
func (c *call) checkConsumers(queues []*queue.Queue, cut queue.Cutover) (warnings []string, _ error) {
	consumers, uses := c.QueueUsers(), c.Stats.Links.Uses()
	if slices.ContainsFunc(consumers, func(u stats.QueueUser) bool { return u.Queue == "" }) {
		warnings = append(warnings, idleLinkWarning)
	}
	for _, q := range queues {
		t := q.Topic().Latest()
		isLinked := links.IsFederationQueue(t.Name) ||
			slices.ContainsFunc(uses, func(u links.Use) bool { return u.Consumes && u.Vhost == t.Namespace && u.Queue == t.Name }) ||
			slices.ContainsFunc(consumers, func(u stats.QueueUser) bool { return u.IsLink && u.Queue == t.Name })
		if group, _ := c.Queues.CutoverOf(t); isLinked && group == "" && t.MovedTo == "" {
			const reason = "is used by a shovel or federation link, which cannot become a consumer group and would stop forwarding"
			if !cut.Force {
				return nil, &queue.MoveError{Namespace: t.Namespace, Name: t.Name, Reason: reason + "; delete the link, or add -force"}
			}
			warnings = append(warnings, fmt.Sprintf("queue %q %s", t.Name, reason))
		}
		topics := cut.Topics
		if topics == nil {
			topics = []string{t.Name}
		}
		for _, u := range consumers {
			if u.Queue != t.Name || u.IsLink {
				continue
			}
			if warning := c.readerWarning(u.User, cut.Group, topics, cut.Topics != nil); warning != "" && !slices.Contains(warnings, warning) {
				warnings = append(warnings, warning)
			}
		}
	}
	return warnings, nil
}

// readerWarning says what keeps a consumer's user from reading topics in a group, or returns "".
func (c *call) readerWarning(name, group string, topics []string, areNew bool) string {
	user := c.Table.Principal(access.Identity{Name: name, Anonymous: name == access.AnonymousName}, c.Vhost, "")
	if user.Err() != nil { // the user's permissions are in a token or a directory
		if !areNew {
			return ""
		}
		return fmt.Sprintf("the broker stores no permission of user %q, who consumes the queue; check that its login may read the topics", name)
	}
	var lacking []string
	for _, each := range topics {
		if t, err := c.Topics.Find(c.Vhost, each); err == nil && !user.May(access.Read, access.Topic(t)) {
			lacking = append(lacking, fmt.Sprintf("topic %q", topic.KafkaName(each)))
		}
	}
	if !user.May(access.Read, access.Group(group)) {
		lacking = append(lacking, fmt.Sprintf("group %q", group))
	}
	if len(lacking) == 0 {
		return ""
	}
	if len(lacking) > 1 {
		lacking[0] += fmt.Sprintf(" (and %d more)", len(lacking)-1)
	}
	return fmt.Sprintf("user %q consumes the queue, but has no permission to read %s; 'polylog plan' shows what to grant", name, lacking[0])
}
