package session

import (
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// cursor is a session's position in a shard. Session.mu guards it.
//
// A live cursor gets its messages from the feed. When the client has no capacity for a message, the
// cursor falls behind. The session's pump then reads the log until the cursor has caught up.
type cursor struct {
	feed    *feed
	topic   *topic.Topic
	next    int64 // the first offset that the session has not processed; see position
	resumed int64 // QoS 0 messages before this offset arrived while the client was offline
	saved   int64 // the position that this connection last saved
	live    bool
	queued  bool // the cursor is in Session.behind
	hurried bool // the cursor is in Session.hurried
	busy    bool // the last page had a match, so skipping by block summaries would not help
	remote  bool // the cursor waits for the bucket; see putOff
	hasRead bool // the pump has offered it a page

	// otherEnds is how far message.OtherTopic must be read first (otherfirst.go).
	otherEnds    positions
	hasOtherEnds bool

	// These let QoS 0 messages overtake a full window (pass.go).
	passed       int64 // the QoS 0 messages between next and this offset were sent
	lastRetained int64 // no retained message that waits for the window lies beyond this offset
	passing      bool  // the feed delivers the overtaking messages
	stalled      bool  // the cursor is in Session.stalled
}

// position returns the offset to resume from. The feed does not touch a live cursor for the
// records that do not concern it.
func (c *cursor) position() int64 {
	if c.live {
		return max(c.next, c.feed.done.Load())
	}
	return c.next
}

// openCursor gives the session a cursor in a shard, unless it has one. An implicit cursor starts at
// its feed's position. The caller holds s.mu, as for all methods of Session in this file except
// sendLive.
func (s *Session) openCursor(t *topic.Topic, sh logstore.Shard, next, resumed int64) {
	if s.closed || s.cursors[sh] != nil {
		return
	}
	f := s.v.holdFeed(t, sh)
	if f == nil {
		return
	}
	c := &cursor{feed: f, topic: t, next: next, resumed: resumed, passed: resumed, lastRetained: resumed - 1}
	s.cursors[sh] = c
	if s.implies(f) {
		c.next, c.live, c.passing = f.done.Load(), true, true
		s.noteChange()
	} else {
		s.schedule(c)
	}
}

// schedule makes a cursor live if it has caught up, and otherwise queues it for the pump.
func (s *Session) schedule(c *cursor) {
	if c.live = c.next >= c.feed.begun.Load(); !c.live && !c.queued {
		c.queued, s.behind = true, append(s.behind, c)
	}
	s.schedulePassing(c)
	s.v.untilRead.mark(c.topic.ID)
}

func (s *Session) closeCursor(c *cursor) {
	if s.isOpen(c) {
		delete(s.cursors, c.feed.shard)
		c.feed.release()
	}
}

func (s *Session) isOpen(c *cursor) bool { return c != nil && s.cursors[c.feed.shard] == c }

// filtersFor returns how many of the session's own filters reach a topic.
func (s *Session) filtersFor(t *topic.Topic) (n int) {
	switch {
	case !reaches(t.Name, t):
		return 0
	case message.HoldsAnyLevel(t.Name):
		return s.unshared
	case t.Hidden:
		return s.homes[t.Name]
	}
	return s.homes[t.Name] + s.homes[anyHome]
}

// nearRecords is how far a cursor may lag and still use the pages that the feed caches.
const nearRecords = 16 * blockRecords

// sendLive sends the client the entries with these indexes, up to its capacity.
func (s *Session) sendLive(f *feed, entries []entry, indexes []int32, now int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.cursorIn(f)
	if c == nil {
		return
	}
	for i := 0; i < len(indexes) && c.passing; i++ {
		e := &entries[indexes[i]]
		if c.live && e.offset >= c.next && !s.offer(c, e, now) {
			s.schedule(c)
		}
		if !c.live && !s.pass(c, e, now) {
			s.schedulePassing(c)
		}
	}
	s.hurry(c)
	if !c.live && f.done.Load()-c.next < nearRecords || s.flights.queued.len() > 0 {
		f.trailed.Store(true)
	}
	s.wake()
}

// hurry prioritizes a cursor with a new message until it has caught up. Otherwise the message would
// wait until the session had read all of its other shards.
func (s *Session) hurry(c *cursor) {
	if !c.live && !c.hurried && s.countBehind() > 1 {
		c.hurried, s.hurried = true, append(s.hurried, c)
	}
}

// countBehind returns how many cursors wait for the pump.
func (s *Session) countBehind() int { return len(s.behind) + len(s.hurried) }

// nextBehind returns the cursor whose turn it is. Prioritized cursors get half of the client's
// capacity, and the others get the rest. A slow client's busy topics stay prioritized forever, and
// would otherwise starve the backlog of a quiet topic.
func (s *Session) nextBehind() (c *cursor, hurried bool) {
	for len(s.behind) > 0 && s.behind[0].hurried {
		s.behind[0].queued, s.behind = false, s.behind[1:]
	}
	if len(s.behind) == 0 || len(s.hurried) == 0 {
		s.hurriedLead = 0
	}
	if len(s.hurried) > 0 && s.hurriedLead <= 0 {
		c, s.hurried = s.hurried[0], s.hurried[1:]
		c.hurried = false
		return c, true
	}
	c, s.behind = s.behind[0], s.behind[1:]
	c.queued = false
	return c, false
}

// endTurn requeues a cursor unless it has caught up. Turns are weighted by message count, because
// one turn fills all of the client's free capacity, from one slot to the whole window.
func (s *Session) endTurn(c *cursor, hurried bool, messages int) {
	s.schedule(c)
	if hurried {
		s.hurriedLead += max(messages, 1)
		s.hurry(c)
	} else {
		s.hurriedLead -= max(messages, 1)
	}
}

// catchUp offers one page to a cursor that is behind.
func (s *Session) catchUp() error {
	c, hurried := s.nextBehind()
	if !s.isOpen(c) || c.live || c.remote {
		return nil
	}
	if s.holds(c.feed.topic) {
		s.putOff(c, nil)
		return nil
	}
	p, from, allowed, err := s.readAhead(c, c.next)
	var skipped loss
	if err == nil {
		skipped = s.backlogLoss(c, allowed)
	}
	switch {
	case errtype.Is[*logstore.UnknownShardError](err):
		s.closeCursor(c)
	case partition.IsRemote(err):
		s.putOff(c, err)
	case err != nil:
		return err
	case s.isOpen(c):
		s.lose(skipped)
		before := s.flights.serial
		s.sendPage(c, p, from)
		s.loseHoles(c, p, from)
		s.endTurn(c, hurried, int(s.flights.serial-before))
	}
	return nil
}

// readAhead returns the next page from an offset on that may concern the session, and where to
// begin in it. allowed is the first offset within the backlog limits. It releases s.mu meanwhile.
func (s *Session) readAhead(c *cursor, offset int64) (p *page, from, allowed int64, err error) {
	end := c.feed.begun.Load()
	var patterns []string
	if !c.busy && blockEnd(offset) <= end {
		patterns = s.patternsIn(c.feed.topic)
	}
	s.unlocked(func() {
		allowed, err = s.v.withinBacklog(c.feed.shard, offset)
		from = allowed
		if err == nil && patterns != nil {
			from, err = c.feed.skip(patterns, from, end)
		}
		if err == nil {
			p, err = s.v.pageAt(c.feed.connectedSince(c.resumed), from)
		}
		if partition.IsRemote(err) && from > allowed { // the cursor keeps the progress that it has made
			p, err = &page{from: from, next: from}, nil
		}
	})
	return p, from, allowed, err
}

func (s *Session) sendPage(c *cursor, p *page, from int64) {
	s.loseRemoved(c, s.v.removedSince(c.feed.shard, p, from))
	c.busy = false
	now, entries := s.v.now(), p.since(from)
	for i := range entries {
		if !s.offer(c, &entries[i], now) {
			return
		}
	}
	c.next = p.next
}

// topicCreated lets the subscriptions that were waiting for a topic read it from its beginning.
func (v *View) topicCreated(t *topic.Topic) {
	v.untilRead.note(t)
	v.noteTopic(t)
	v.eachReader(t.Namespace, t.Name, func(s *Session) {
		if s.filtersFor(t) > 0 && s.isNamed(t) {
			for _, sh := range t.Shards {
				s.openCursor(t, sh, s.startIn(t, sh), 0)
			}
			s.wake()
		}
	})
	_, _ = v.rules() // eachGroup needs the rules that the topic's publisher used; readers report errors
	v.eachGroup(t.Namespace, t.Name, (*group).noteOutdated)
}

// eachReader calls f, with the session's lock held, for the sessions that may read a topic.
func (v *View) eachReader(namespace, name string, f func(*Session)) {
	v.mu.RLock()
	readers := slices.Collect(maps.Keys(v.readers[place{namespace, name}]))
	readers = slices.AppendSeq(readers, maps.Keys(v.readers[place{namespace, anyHome}]))
	v.mu.RUnlock()
	if message.HoldsAnyLevel(name) {
		readers = slices.DeleteFunc(v.sessions(), func(s *Session) bool { return s.id.namespace() != namespace })
	}
	for _, s := range readers {
		s.mu.Lock()
		f(s)
		s.mu.Unlock()
	}
}
