package session

import (
	"context"
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Many devices share one log topic, and each subscribes to a small part of it. A device that is
// offline for long skips many records, but has usually lost nothing. A skip is an incident only if
// a skipped record matches the device's filters, which can be checked only while the records exist.
// A session that subscribes to the whole topic needs no such check.

// judgedMax limits the records that one check reads, so that it takes about a second.
const judgedMax = 2 << 20

// takesAll reports whether a pattern matches every topic below a first level.
func takesAll(pattern, level string) bool { return covers(pattern, level+"/+/#") }

// waitsForOffline reports whether the message would be delivered to a session that connects now
// with a matching filter.
func (e *entry) waitsForOffline(now int64) bool {
	_, expired := e.lifeLeft(now)
	return e.QoS > 0 && !expired
}

// sleeper is the offline session that lags most among those with a given pattern.
type sleeper struct {
	id   sessionID
	from int64
}

// CountOvertaken counts the messages below an offset that wait for offline sessions subscribed to
// part of a topic. The caller reports them after deleting them.
func (v *View) CountOvertaken(ctx context.Context, t *topic.Topic, sh logstore.Shard, below int64) (report func()) {
	var lost int64
	var example sessionID
	var p page
	var matched []*sleeper
	sleepers, from := v.sleepersBelow(t, sh, below)
	for judged, now := 0, v.now(); from < below && judged < judgedMax && ctx.Err() == nil; from = p.next {
		if v.read(source{shard: sh, topic: t.Name, of: t, since: maxOffset}, from, &p) != nil || p.next <= from {
			break // the store reports damage
		}
		judged += int(min(p.next-from, blockRecords)) // a gap of any length costs one page
		for i := 0; i < len(p.entries) && p.entries[i].offset < below; i++ {
			e := &p.entries[i]
			matched = sleepers.match(matched[:0], e.Topic)
			if k := slices.IndexFunc(matched, func(s *sleeper) bool { return s.from <= e.offset }); k >= 0 && e.waitsForOffline(now) {
				lost, example = lost+1, matched[k].id
			}
		}
	}
	var unjudged int64 // these count as lost, because they cannot be checked later
	if from < below {
		unjudged, _ = v.store.LiveBetween(sh, from, below) // a deleted topic has none
	}
	return func() {
		v.topics.NoteIncident(topic.IncidentOvertaken, t.Namespace, t.Name, lost+unjudged, func() string {
			if unjudged > 0 {
				return fmt.Sprintf("%d of them may have been for other clients", unjudged)
			}
			return fmt.Sprintf("client %.64q", example.client())
		})
	}
}

// sleepersBelow returns the sessions that CountOvertaken checks, and the lowest offset that any of
// them needs. It returns none for records in the bucket, which are not downloaded for this check.
func (v *View) sleepersBelow(t *topic.Topic, sh logstore.Shard, below int64) (all *trie[sleeper], lowest int64) {
	all, lowest = new(trie[sleeper]), below
	first, _, _ := v.store.Bounds(sh) // reading a deleted topic fails later
	rs, err := v.rules()
	if err != nil || v.store.Floor(sh) > 0 || !v.anyUnder(duePrefix) {
		return all, lowest
	}
	for id, f := range v.subscriptionsTo(t, rs) {
		if s, _ := v.stored(id); s == nil || s.owner != "" || f.share != "" || takesAll(f.pattern, t.Name) {
			continue
		}
		if from := max(first, v.lowestOfSession(id, sh, rs.startOf(f, t, sh))); from < below {
			if n := all.node(f.pattern); n.value == nil || from < n.value.from {
				n.value, lowest = &sleeper{id, from}, min(lowest, from)
			}
		}
	}
	return all, lowest
}

// partialPatterns returns the session's patterns in a cursor's topic. ok is false if one of them
// matches the whole topic. The caller holds s.mu, as for the other methods of Session in this file.
func (s *Session) partialPatterns(c *cursor) (patterns []string, ok bool) {
	patterns = s.patternsIn(c.feed.topic)
	return patterns, !slices.ContainsFunc(patterns, func(p string) bool { return takesAll(p, c.feed.topic) })
}

// loseRemoved reports the records that were deleted ahead of a cursor. CountOvertaken has already
// checked those deleted while the session was offline.
func (s *Session) loseRemoved(c *cursor, records int64) {
	l, isFirst := loss{c.feed.topic, records, leftTheLog}, !c.hasRead
	c.hasRead = true
	if records == 0 {
		return
	}
	if _, ok := s.partialPatterns(c); ok && isFirst && c.next < c.resumed && !c.feed.hasHoles() && s.v.store.Floor(c.feed.shard) == 0 {
		l.cause = leftWhileOffline
	}
	s.lose(l)
}

// backlogLoss returns the records that a cursor loses when the backlog limits move it to an offset.
// It releases s.mu meanwhile.
func (s *Session) backlogLoss(c *cursor, allowed int64) loss {
	l, skipped := loss{c.feed.topic, allowed - c.next, beyondBacklog}, logstore.Range{From: c.next, To: allowed}
	if sh := c.feed.shard; l.records > 0 {
		s.unlocked(func() { l.records = partition.Messages(s.v.store, sh, skipped.From, skipped.To) })
	}
	if l.records <= 0 || c.hasRead || allowed > c.resumed {
		return l
	}
	if patterns, ok := s.partialPatterns(c); ok {
		s.unlocked(func() {
			if !c.feed.mayWaitFor(patterns, skipped) {
				l.cause = notForIt
			}
		})
	}
	return l
}

// mayWaitFor reports whether a range may hold a message for an offline session with these patterns.
// It is also true if the range is too long to check, or is not on the local disk.
func (f *feed) mayWaitFor(patterns []string, within logstore.Range) bool {
	live, _ := f.v.store.LiveBetween(f.shard, within.From, within.To) // skip reports a deleted topic
	if live > judgedMax || within.From < f.v.store.Floor(f.shard) {
		return true
	}
	for now := f.v.now(); within.From < within.To; {
		from, err := f.skip(patterns, within.From, within.To)
		if err != nil || from >= within.To {
			return err != nil
		}
		p, err := f.v.pageAt(f.source, from)
		if err != nil || p.next <= from {
			return true
		}
		for _, e := range p.since(from) {
			matches := func(pattern string) bool { return matchesTopic(pattern, e.Topic) }
			if e.offset < within.To && e.waitsForOffline(now) && slices.ContainsFunc(patterns, matches) {
				return true
			}
		}
		within.From = p.next
	}
	return false
}
