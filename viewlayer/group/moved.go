package group

import (
	"errors"
	"fmt"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/internal/cutover"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// The group of a moved queue replaces the queue's consumers, with or without members. Without its
// offsets, members that start at the latest one would skip the backlog. So they neither expire nor
// can be deleted. A move rewrites the head of a group without members, which fences a removal that
// is in progress. In a running group such a removal can succeed, and the queue restores the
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

// movedQueue returns the name of the queue that the group has taken over by reading this topic, or
// "". That is the topic itself, or a queue that is cut over to it.
func (c *Coordinator) movedQueue(n groupName, id topic.ID) string {
	if t, err := c.opts.Topics.FindID(id); err == nil && t.MovedTo != "" && t.MovedTo == n.group {
		return t.Name
	}
	return cutover.QueueOf(c.opts.Store, id, n.group)
}

// refuseIfMovedTo returns a wrapped *NonEmptyGroupError if a queue is moved to the group.
func (c *Coordinator) refuseIfMovedTo(n groupName) (err error) {
	prefix := n.key(bookmarkPrefix)
	var last topic.ID
	c.opts.Store.Scan(prefix, func(key string, _ []byte) bool {
		if p, ok := parsePartition(key[len(prefix):]); ok && p.Topic != last {
			last = p.Topic
			if queue := c.movedQueue(n, p.Topic); queue != "" {
				err = &movedError{n.group, queue, &NonEmptyGroupError{n.group}}
			}
		}
		return err == nil
	})
	return err
}

// HasPending reports whether an open transaction may yet move the group's offsets in a topic.
func (c *Coordinator) HasPending(group string, t *topic.Topic) bool {
	return c.opts.Store.Count(groupName{t.Namespace, group}.key(pendingPrefix)+string(t.ID[:])) > 0
}

// memberlessGrace is the time that an operator has to start the members after a move. It lets
// the survey report a wrong group name or an omitted rollback within a minute.
const memberlessGrace = 45 * time.Second

// Neglects reports whether a group does not read a topic: none of its members subscribes to the
// topic, or it has had neither members nor commits in the topic for memberlessGrace.
func (c *Coordinator) Neglects(group string, t *topic.Topic) bool {
	n := groupName{t.Namespace, group}
	h, _, err := c.storedHead(n)
	if _, subscribed := c.Unsubscribed(group, t); errors.Join(err, subscribed) != nil {
		return false
	}
	active, prefix := h.since, n.key(bookmarkPrefix)
	c.opts.Store.Scan(prefix+string(t.ID[:]), func(key string, raw []byte) bool {
		if b, err := decodeBookmarkAt(prefix, key, raw); err == nil { // a client may commit without joining
			active = max(active, b.Committed)
		}
		return true
	})
	return h.members > 0 || c.opts.Now().Sub(time.UnixMilli(active)) >= memberlessGrace
}
