package session

import (
	"time"

	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
)

// The pump and the feeds send in the background, so a client's next packet could overtake the
// messages that its previous packet triggered. The connection therefore waits for those messages.
// It never waits for the client, because it reads no acknowledgements meanwhile.

const (
	// dueWaitMax limits that wait, because a session may have to scan a long backlog first, and the
	// client's pings must still be answered.
	dueWaitMax = 3 * time.Second
	// feedLookEvery is the interval for polling a feed, because feeds do not report their progress.
	feedLookEvery = time.Millisecond
)

// AwaitRetained waits until the retained messages of earlier subscriptions are sent, up to the
// client's capacity.
func (s *Session) AwaitRetained() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.wake()
	var late <-chan time.Time
	for s.pumping && len(s.walks) > 0 {
		if late == nil {
			late = s.v.opts.After(dueWaitMax)
		}
		if !s.awaitStep(late, nil) {
			return
		}
	}
}

// awaitStep waits for the pump's next step or for the channel look, and reports false if late fires
// first. The caller holds s.mu, which is released during the wait.
func (s *Session) awaitStep(late, look <-chan time.Time) (inTime bool) {
	stepped := make(chan struct{})
	s.stepped = stepped
	s.unlocked(func() {
		select {
		case <-stepped:
			inTime = true
		case <-look:
			inTime = true
		case <-late:
		case <-s.v.ctx.Done():
		}
	})
	return inTime
}

// noteStep wakes awaitStep. The caller holds s.mu.
func (s *Session) noteStep() {
	if s.stepped != nil {
		close(s.stepped)
		s.stepped = nil
	}
}

// noteEchoes records whether the session subscribes to any of the messages that it has published.
func (s *Session) noteEchoes(packets []Incoming) {
	if s.hasEchoes {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := 0; i < len(packets) && s.unshared > 0 && !s.hasEchoes; i++ {
		if packets[i].isNew() {
			s.matched = s.filters.match(s.matched[:0], packets[i].Message.Topic)
			for _, sub := range s.matched {
				s.hasEchoes = s.hasEchoes || !sub.NoLocal
			}
		}
	}
}

// awaitEchoes waits until the client was sent its own earlier publishes, unless it has no capacity
// or lags too far. The caller holds s.changing.
func (s *Session) awaitEchoes() error {
	if !s.hasEchoes {
		return nil
	}
	s.hasEchoes = false
	if err := s.v.store.AwaitDurable(s.v.ctx); err != nil { // after this, the feeds know of the records
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	ends, err := s.nearEnds()
	if len(ends) == 0 || err != nil {
		return err
	}
	late := s.v.opts.After(dueWaitMax)
	for s.wake(); s.isApproaching(ends) && s.awaitStep(late, s.v.opts.After(feedLookEvery)); {
	}
	return nil
}

// nearEnds returns the readable ends of the shards in which the session lags slightly. It opens the
// cursors of topics that the client has just created. The caller holds s.mu.
func (s *Session) nearEnds() (ends positions, err error) {
	if w := s.wildcards; w != nil {
		s.unlocked(func() { err = s.v.listWildcardFeeds(s.id.namespace(), w) })
	}
	if err == nil {
		err = s.openNamedCursors(nil, false)
	}
	s.openActiveCursors()
	for sh, c := range s.cursors {
		if end, err := partition.UnsyncedEnd(s.v.store, sh); err == nil && c.position() < end && end-c.position() <= nearRecords {
			ends.set(sh, end)
		}
	}
	return ends, err
}

// isApproaching reports whether a cursor is still advancing towards its end. The caller holds s.mu.
func (s *Session) isApproaching(ends positions) bool {
	for sh, end := range ends {
		if c := s.cursors[sh]; c != nil && c.position() < end && (s.pumping || c.passing && !c.feed.resting.Load() && c.feed.done.Load() < end) {
			return true
		}
	}
	return false
}
