package group

import (
	"fmt"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// The group of a moved queue stands in for the queue's consumers, with or without members. Without
// its offsets, members that start at the latest one would skip the backlog. So they neither expire
// nor can be deleted. A move rewrites the head of a group without members, which fences a removal
// that is under way. In a running group such a removal can succeed, and the queue restores the
// offsets.

// movedError refuses to remove the offsets of a moved queue. It wraps the error with the nearest
// meaning that clients know.
type movedError struct {
	group, queue string
	as           error
}

func (e *movedError) Error() string {
	return fmt.Sprintf("queue '%s' is moved to group '%s'; move it back or delete it first", e.queue, e.group)
}

func (e *movedError) Unwrap() error { return e.as }

// movedQueue returns the topic with this id if it is moved to the group, and otherwise nil.
func (c *Coordinator) movedQueue(n groupName, id topic.ID) *topic.Topic {
	if t, err := c.opts.Topics.FindID(id); err == nil && t.MovedTo != "" && t.MovedTo == n.group {
		return t
	}
	return nil
}

// refuseIfMovedTo returns an error that matches *NonEmptyGroupError if a queue is moved to the
// group.
func (c *Coordinator) refuseIfMovedTo(n groupName) (err error) {
	prefix := n.key(bookmarkPrefix)
	var last topic.ID
	c.opts.Store.Scan(prefix, func(key string, _ []byte) bool {
		if p, ok := parsePartition(key[len(prefix):]); ok && p.Topic != last {
			last = p.Topic
			if t := c.movedQueue(n, p.Topic); t != nil {
				err = &movedError{n.group, t.Name, &NonEmptyGroupError{n.group}}
			}
		}
		return err == nil
	})
	return err
}

// HasPending reports whether an open transaction may yet move one of the group's offsets in a
// topic.
func (c *Coordinator) HasPending(group string, t *topic.Topic) bool {
	return c.opts.Store.Count(groupName{t.Namespace, group}.key(pendingPrefix)+string(t.ID[:])) > 0
}
