package session

import (
	"fmt"
	"iter"
	"math"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Readers calls need with the lowest offset in each partition that a session, or its shared
// subscription, still needs. It covers offline sessions and those of all nodes, because it reads
// what they have saved. If the topic's policy is until-read, connected sessions save their position
// about once a second. Readers implements queue.Readers.
//
// The offset is 0 where a position is not saved yet or cannot be read. The cost grows with the
// number of subscriptions to the topics.
func (v *View) Readers(topics []*topic.Topic, need topic.Need) error {
	rs, err := v.rules()
	if err != nil {
		return err
	}
	known := map[sessionID]*access.Principal{}
	rightsOf := func(id sessionID) *access.Principal {
		if known[id] == nil {
			known[id] = v.rightsOf(id)
		}
		return known[id]
	}
	for _, t := range topics {
		for part, sh := range t.Shards {
			var lastGroup groupID
			var ofGroup int64
			for id, f := range v.subscriptionsTo(t, rs) {
				if isExcluded(rightsOf(id), t) {
					continue
				}
				start, by := rs.startOf(f, t, sh), v.asReader(id, f)
				by.IsPersistent = by.IsPersistent && mayReadTopic(rightsOf(id), t)
				if f.share == "" {
					need(t, part, v.lowestOfSession(id, sh, start), by)
					continue
				}
				// A message can move between the group and a member, so read the group twice.
				g := f.group(t.Namespace)
				if g != lastGroup {
					lastGroup, ofGroup = g, v.lowestOfGroup(g, sh, start)
				}
				need(t, part, min(ofGroup, v.firstLocated(id.key(claimPart), sh), v.firstLocated(g.key(requeuedPart), sh),
					v.lowestOfSession(id, sh, math.MaxInt64)), by)
			}
		}
	}
	return nil
}

// isExcluded reports whether a queue without an ack policy ignores a subscriber. Otherwise any
// device could make all queues keep records, by subscribing to # without the right to read them.
func isExcluded(p *access.Principal, t *topic.Topic) bool {
	return t.ChosenPolicy() == topic.Delete && !mayReadTopic(p, t)
}

// asReader describes a subscription. One with QoS 0 gives way even while its client is connected,
// because MQTT lets a broker drop its messages.
func (v *View) asReader(id sessionID, f filter) topic.Reader {
	text := f.pattern
	if f.share != "" {
		text = "$share/" + f.share + "/" + f.pattern
	}
	sub := subscription{filter: f}
	raw := v.part(id, filterPart+text)
	s, _ := v.stored(id) // an unreadable session keeps its records
	isOffline, mayDrop := s != nil && s.owner == "", raw != nil && decode(raw, &sub) == nil && sub.QoS == 0
	return topic.Reader{Kind: topic.MQTTSession, Name: id.client(), GivesWay: isOffline || mayDrop, IsPersistent: s != nil && s.expiry > 0 && !mayDrop}
}

// markSubscribed marks the queues that subscriptions read (topic/readermark.go). They must be saved
// already, so that a concurrent declaration either sees them or is seen here.
func (v *View) markSubscribed(id sessionID, subs map[string]*subscription) error {
	for _, sub := range subs {
		topics, err := v.reached(id.namespace(), v.lastRules.Load().homes(sub.filter))
		if err == nil && slices.ContainsFunc(topics, (*topic.Topic).WantsReaderMark) {
			p := v.rightsOf(id)
			topics = slices.DeleteFunc(topics, func(t *topic.Topic) bool { return isExcluded(p, t) })
			err = v.topics.MarkReaders(v.ctx, "", topics...)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// unreadLooks bounds the subscriptions that CountUnread examines, because retention waits for it.
const unreadLooks = 200

// CountUnread counts the records that offline sessions have not read in a topic that retention has
// emptied. The caller reports them as overtaken if it deletes the topic. With very many
// subscriptions the count is a lower bound.
func (v *View) CountUnread(t *topic.Topic) (report func()) {
	var unread int64
	var example sessionID
	if rs, err := v.rules(); err == nil {
		seen, looks := map[sessionID]bool{}, 0
		for id, f := range v.subscriptionsTo(t, rs) {
			if looks++; looks > unreadLooks {
				break
			}
			if s, _ := v.stored(id); s == nil || s.owner != "" || f.share != "" || seen[id] {
				continue // the saved cursor of a connected session lags
			}
			if !takesAll(f.pattern, t.Name) && v.store.Floor(t.Shards[0]) == 0 {
				continue // CountOvertaken has seen the records
			}
			seen[id] = true
			for _, sh := range t.Shards {
				next, _ := v.store.Next(sh) // a deleted topic has no records
				if n := partition.Messages(v.store, sh, v.lowestOfSession(id, sh, rs.startOf(f, t, sh)), next); n > 0 {
					unread, example = unread+n, id
				}
			}
		}
	}
	return func() {
		v.topics.NoteIncident(topic.IncidentOvertaken, t.Namespace, t.Name, unread, func() string {
			return fmt.Sprintf("client %q", example.client())
		})
	}
}

// startOf returns where a subscription without a saved cursor begins in a shard of a topic.
func (rs *ruleSet) startOf(f filter, t *topic.Topic, sh logstore.Shard) int64 {
	if reaches(f.home(), t) {
		return 0
	}
	return rs.starts[sh]
}

// Subscribers returns how many sessions of the cluster, online or offline, read a topic.
func (v *View) Subscribers(t *topic.Topic) int {
	rs, err := v.rules()
	if err != nil {
		rs = new(ruleSet)
	}
	sessions := map[sessionID]struct{}{}
	for id := range v.subscriptionsTo(t, rs) {
		sessions[id] = struct{}{}
	}
	return len(sessions)
}

// IsSubscribed reports whether any session reads a topic. It returns true if the answer is unknown.
func (v *View) IsSubscribed(t *topic.Topic) bool {
	rs, err := v.rules()
	if err != nil {
		return true
	}
	for id := range v.subscriptionsTo(t, rs) {
		if !isExcluded(v.rightsOf(id), t) {
			return true
		}
	}
	return false
}

// subscriptionsTo yields the stored subscriptions that read a topic. The members of a shared
// subscription are adjacent.
func (v *View) subscriptionsTo(t *topic.Topic, rs *ruleSet) iter.Seq2[sessionID, filter] {
	return func(yield func(sessionID, filter) bool) {
		for _, first := range filterStarts(t, rs) {
			for rest := range v.under(filterPrefix + scoped(t.Namespace, first)) {
				var f filter
				f.pattern, rest, _ = strings.Cut(first+rest, "\x00")
				f.share, rest, _ = strings.Cut(rest, "\x00")
				if reachesAny(rs.homes(f), t) && !yield(sessionID(scoped(t.Namespace, rest)), f) {
					return
				}
			}
		}
	}
}

// filterStarts returns the prefixes of the stored filters that can match a topic.
func filterStarts(t *topic.Topic, rs *ruleSet) []string {
	if t.Name == message.BridgeTopic || t.Name == message.OtherTopic || rs.names(t.Name) {
		return []string{""}
	}
	return []string{t.Name + "\x00", t.Name + "/", "+", "#"}
}

// lowestOfSession returns a session's saved cursor or its oldest message in flight. start is used
// if no cursor is saved.
func (v *View) lowestOfSession(id sessionID, sh logstore.Shard, start int64) int64 {
	var p progress
	if raw := v.part(id, progressPart); raw != nil && decode(raw, &p) != nil {
		return 0
	}
	lowest, saved, err := v.savedCursor(id.key(""), p.cursors, sh)
	if err != nil {
		return 0
	} else if !saved {
		lowest = start
	}
	for _, f := range p.flights {
		if f.shard == sh && !f.released {
			lowest = min(lowest, f.offset)
		}
	}
	return lowest
}

func (v *View) lowestOfGroup(id groupID, sh logstore.Shard, start int64) int64 {
	var cursors positions
	if raw, _ := v.store.Get(id.key(progressPart)); decode(raw, &cursors) != nil {
		return 0
	}
	lowest, saved, err := v.savedCursor(id.key(""), cursors, sh)
	if err != nil {
		return 0
	} else if !saved {
		lowest = start
	}
	return min(lowest, v.firstLocated(id.key(requeuedPart), sh))
}

// firstLocated returns the lowest offset of a shard among the keys whose prefix is followed by a
// location.
func (v *View) firstLocated(prefix string, sh logstore.Shard) int64 {
	for rest := range v.under(prefix + sortable(int64(sh))) {
		return parseSortable(rest)
	}
	return math.MaxInt64
}
