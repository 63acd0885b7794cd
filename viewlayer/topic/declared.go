package topic

import "strings"

// ReplyToName is the pseudo-queue of RabbitMQ's direct reply-to. Followed by a dot, it is the name
// prefix of each queue for direct replies.
const ReplyToName = "amq.rabbitmq.reply-to"

// IsReplyName reports whether a name is that of a queue for direct replies.
func IsReplyName(name string) bool { return strings.HasPrefix(name, ReplyToName+".") }

// IsDeclared reports whether queue.declare made or adopted the topic, as a queue or as a stream.
func (t *Topic) IsDeclared() bool { return !t.IsReadOnly() && (t.IsQueue() || t.Arguments != nil) }

// HasDeclared reports whether a namespace has at least this many declared topics. Queues for direct
// replies do not count: they need no permission, so any user could otherwise use up the limit.
func (c *Catalog) HasDeclared(namespace string, least int64) (bool, error) {
	// Counting keys is much cheaper than decoding the topics.
	if int64(c.store.Count(namespaced(topicPrefix, namespace, ""))) < least {
		return false, nil
	}
	all, err := c.List(namespace)
	for _, t := range all {
		if t.IsDeclared() && !IsReplyName(t.Name) {
			least--
		}
	}
	return least <= 0, err
}
