package group

import (
	"fmt"
	"maps"
	"time"

	"github.com/polylog-broker/polylog/logstore/revision"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// retentions say how long a sweep keeps the state of an inactive group. Negative means forever.
type retentions struct {
	offsets     time.Duration
	uncommitted time.Duration // the remembered topics of an empty group without committed offsets
}

func hasExpired(since int64, now time.Time, retention time.Duration) bool {
	return retention >= 0 && now.UnixMilli()-since >= retention.Milliseconds()
}

// expiry returns a function that reports whether a committed offset has expired. It may be called
// after the group is unlocked.
//
//   - In an empty group that has had members, all offsets expire together.
//   - In a group that has never had members, each offset expires separately.
//   - In a running group, offsets expire in the topics that no member subscribes to (KIP-496).
func (g *group) expiry(now time.Time, retention time.Duration) func(*Bookmark) bool {
	isDue := func(b *Bookmark, since int64) bool {
		if b.Expires > 0 {
			return now.UnixMilli() >= b.Expires
		}
		return hasExpired(since, now, retention)
	}
	if g.idle() && g.protocolType == "" {
		return func(b *Bookmark) bool { return isDue(b, b.Committed) }
	}
	if since := g.since.UnixMilli(); g.idle() {
		return func(b *Bookmark) bool { return isDue(b, since) }
	}
	isSubscribed, dropped := g.subscription(), g.c.rememberedBy(g.name)
	if g.state != Stable || isSubscribed == nil || !g.c.opts.Store.AllHaveRevision(revision.RememberedTopics) {
		return func(*Bookmark) bool { return false }
	}
	return func(b *Bookmark) bool {
		t, err := g.c.opts.Topics.FindID(b.Topic)
		if err != nil {
			return false
		}
		name := topic.KafkaName(t.Name)
		return !isSubscribed(name) && isDue(b, max(b.Committed, dropped[name]))
	}
}

// expireRemembered forgets the topics that the group has not read for its retention, and returns
// their names. The group is locked.
func (g *group) expireRemembered(now time.Time, keep retentions) (expired []string, err error) {
	if g.state == Stable { // the members may have been stored before an upgrade
		if ops := g.remembering(); ops != nil {
			return nil, g.write(ops)
		}
	}
	isAbandoned := g.idle() && (hasExpired(g.since.UnixMilli(), now, keep.offsets) ||
		hasExpired(g.since.UnixMilli(), now, keep.uncommitted) && !g.c.hasKeys(g.name, bookmarkPrefix))
	ops := g.changeRemembered(func(r remembered) {
		maps.DeleteFunc(r, func(name string, dropped int64) bool {
			isDue := isAbandoned || dropped > 0 && hasExpired(dropped, now, keep.offsets)
			if isDue {
				expired = append(expired, name)
			}
			return isDue
		})
	})
	if ops == nil {
		return nil, nil
	}
	return expired, g.write(ops)
}

// reportUnread raises a problem for each until-read topic that has records which a group has not
// read, and that no longer waits for the group. Its arguments are the group's expired names and
// offsets.
func (c *Coordinator) reportUnread(n groupName, names []string, offsets map[TopicPartition]int64) {
	topics := map[topic.ID]*topic.Topic{}
	for _, name := range names {
		if t, err := c.opts.Topics.FindKafka(n.namespace, name); err == nil {
			topics[t.ID] = t
		}
	}
	for p := range offsets {
		if t, err := c.opts.Topics.FindID(p.Topic); err == nil {
			topics[t.ID] = t
		}
	}
	for _, t := range topics {
		retired := t.HasRetired(topic.Reader{Kind: topic.ConsumerGroup, Name: n.group})
		if t.Unmoved().AckPolicy != topic.UntilRead || retired || c.opts.Store.Count(n.key(bookmarkPrefix)+string(t.ID[:])) > 0 {
			continue
		}
		var unread int64
		for part, sh := range t.Shards {
			_, next, _ := c.opts.Store.Bounds(sh) // a deleted topic has no records
			count, _ := partition.Count(c.opts.Store, sh, offsets[TopicPartition{t.ID, int32(part)}], next)
			unread += count
		}
		c.opts.Topics.NoteIncident(topic.IncidentReaderExpired, t.Namespace, t.Name, unread, func() string {
			return fmt.Sprintf("%.128q", n.group)
		})
	}
}
