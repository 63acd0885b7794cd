package session

import (
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// The messages of an MQTT topic move from message.OtherTopic to their own log topic when that is
// created. To keep their order, a reader first reads what message.OtherTopic holds when it reaches
// the other topic. It does not wait for later records, so a busy message.OtherTopic starves
// nothing.

// otherEnds returns the present ends of message.OtherTopic's shards.
func otherEnds(v *View, namespace string) (ends positions) {
	if t, err := v.topics.Find(namespace, message.OtherTopic); err == nil {
		for _, sh := range t.Shards {
			if end, err := partition.UnsyncedEnd(v.store, sh); err == nil && end > 0 {
				ends.set(sh, end)
			}
		}
	}
	return ends
}

// awaitsOther reports whether a message of the cursor could overtake one in message.OtherTopic. A
// topic that is held does not count, because it must not block the others. The caller holds s.mu.
func (c *cursor) awaitsOther(s *Session) bool {
	if !c.hasOtherEnds && !message.HoldsAnyLevel(c.feed.topic) {
		c.otherEnds, c.hasOtherEnds = otherEnds(s.v, s.id.namespace()), true
	}
	for sh, end := range c.otherEnds {
		if other := s.cursors[sh]; other != nil && !other.live && !other.remote && other.next < end {
			return true
		}
	}
	c.otherEnds = nil
	return false
}

// awaitsOther is like cursor.awaitsOther, for a shard that the group has not begun to read.
func (g *group) awaitsOther(sh logstore.Shard) bool {
	ends, known := g.otherEnds[sh]
	if !known {
		ends = otherEnds(g.v, g.namespace)
	}
	if _, isOther := ends[sh]; isOther { // it has records, or the group would not read it
		return false
	}
	for other, end := range ends {
		if at, err := g.cursorIn(other); err == nil && at.offset < end && g.grown.has(other) {
			if g.otherEnds == nil {
				g.otherEnds = map[logstore.Shard]positions{}
			}
			g.otherEnds[sh] = ends
			return true
		}
	}
	delete(g.otherEnds, sh)
	return false
}
