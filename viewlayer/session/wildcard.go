package session

import (
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A filter that begins with a wildcard reads every topic, and there may be one topic per device. A
// session with such a filter therefore has implicit cursors: in a shard of the wildcardFeeds where
// it has no open cursor, it is live and at the feed's position. A cursor is opened when a message
// arrives, and closed by the next periodic save.
//
// The caller holds s.mu for all methods of Session in this file except holdWildcards.

// holdWildcards prepares for a subscription that begins with a wildcard.
func (s *Session) holdWildcards() (*wildcardFeeds, error) {
	// Publishes that came before the subscription must have reached their feeds.
	if err := s.v.store.AwaitDurable(s.v.ctx); err != nil {
		return nil, err
	}
	return s.v.holdWildcardFeeds(s.id.namespace())
}

// implyCursors starts the implicit cursors, or releases w if the session already has them.
func (s *Session) implyCursors(w *wildcardFeeds) error {
	s.saveAll = true
	if s.wildcards != nil {
		s.v.releaseWildcardFeeds(w)
		return nil
	}
	err := s.openNamedCursors(nil, false) // topicCreated may not have run yet
	s.wildcards = w
	s.v.untilRead.markAll()
	return err
}

// openNamedCursors opens the cursors of the filters that do not begin with a wildcard.
func (s *Session) openNamedCursors(saved positions, resuming bool) error {
	homes := slices.DeleteFunc(slices.Collect(maps.Keys(s.homes)), func(h string) bool { return h == anyHome })
	topics, err := s.v.reached(s.id.namespace(), homes)
	for t, end := range s.v.ends(topics) {
		next, ok := saved[end.shard]
		if !ok {
			next = s.startIn(t, end.shard)
		}
		if !resuming {
			end.offset = 0
		}
		s.openCursor(t, end.shard, next, end.offset)
	}
	return err
}

// resumeWildcards opens a cursor in each shard that has grown since a session's progress was saved,
// and leaves the other cursors implicit.
func (s *Session) resumeWildcards(saved positions) error {
	w, err := s.v.holdWildcardFeeds(s.id.namespace())
	if err != nil {
		return err
	}
	for _, f := range s.v.feeds.feedsOf(w) {
		done := f.done.Load()
		if end, err := s.v.end(f.shard); err == nil && (saved[f.shard] != end || done != end) {
			s.openCursor(f.of, f.shard, saved[f.shard], end)
		}
	}
	s.wildcards = w
	s.v.untilRead.markAll()
	return nil
}

// endImpliedCursors releases the session's wildcard feeds if it has no wildcard filter left.
func (s *Session) endImpliedCursors() {
	if s.wildcards != nil && s.homes[anyHome] == 0 {
		s.v.releaseWildcardFeeds(s.wildcards)
		s.wildcards = nil
	}
}

// cursorIn returns the session's cursor in a feed, or nil. It opens an implicit cursor.
func (s *Session) cursorIn(f *feed) *cursor {
	if s.cursors[f.shard] == nil && s.implies(f) {
		s.openCursor(f.of, f.shard, 0, 0)
	}
	if c := s.cursors[f.shard]; c != nil && c.feed == f {
		return c
	}
	return nil
}

func (s *Session) implies(f *feed) bool { return s.wildcards != nil && f.forWildcards.Load() }

// openActiveCursors opens the implicit cursors that have records to read.
func (s *Session) openActiveCursors() {
	if s.wildcards != nil {
		for _, f := range s.v.feeds.activeFeeds(s.id.namespace()) {
			s.cursorIn(f)
		}
	}
}

// closeImpliedCursors closes the saved cursors that are equivalent to implicit ones.
func (s *Session) closeImpliedCursors() {
	if s.wildcards == nil {
		return
	}
	busy, left := len(s.walks)+len(s.formers)+s.flights.queued.len() > 0 || s.remote != nil, false
	for _, c := range s.cursors {
		done := c.feed.done.Load()
		switch {
		case !s.implies(c.feed) || s.isNamed(c.topic) || c.topic.Latest().AckPolicy == topic.UntilRead:
		case busy || !c.live || max(c.next, c.resumed) > done || s.savesProgress() && c.saved < c.next:
			left = left || c.live
		default:
			s.closeCursor(c)
		}
	}
	if left {
		s.noteChange()
	}
	if len(s.cursors) == 0 {
		s.cursors = map[logstore.Shard]*cursor{} // a map keeps the memory of its largest size
	}
}

// isNamed reports whether a filter that does not begin with a wildcard may read a topic.
func (s *Session) isNamed(t *topic.Topic) bool {
	return s.homes[t.Name] > 0 || message.HoldsAnyLevel(t.Name)
}
