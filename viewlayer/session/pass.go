package session

import (
	"slices"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
)

// A full window stops a cursor at the next message with QoS 1 or 2. Later QoS 0 messages need no
// window slot, and a client may wait for one of them before it acknowledges. A cursor therefore has
// a second position, cursor.passed, up to which QoS 0 messages were sent. The feed moves it while
// cursor.passing is set, and the pump does otherwise.
//
// The caller holds s.mu for all methods in this file.

// mayPass reports whether QoS 0 messages can overtake now.
func (s *Session) mayPass() bool { return len(s.walks) == 0 && s.mayOvertake() && s.sink.HasCapacity() }

// mayOvertake reports whether the window is full and no earlier QoS 0 message is waiting.
func (s *Session) mayOvertake() bool {
	isQoS0 := func(f flight) bool { return f.qos == 0 }
	return s.flights.len() >= s.window && !s.paused && !slices.ContainsFunc(s.flights.queued.all(), isQoS0)
}

// pass sends an entry ahead of its cursor if the client gets it with QoS 0. If it must wait, pass
// stops the overtaking at the entry and reports false.
func (s *Session) pass(c *cursor, e *entry, now int64) bool {
	if e.offset < max(c.next, c.passed) {
		return true
	}
	f := flight{location: location{c.feed.shard, e.offset}, name: c.feed.topic}
	atMostOnce := e.QoS == 0 || s.qos0Filters > 0 || len(s.formers) > 0
	switch {
	case !atMostOnce || !s.wants(c, e, &f) || f.qos > 0:
		if e.Retain {
			c.lastRetained = e.offset
		}
		return true
	case !s.mayPass() || s.holds(f.name) || e.Retain && (c.lastRetained >= c.next || s.flights.queued.len() > 0):
		// A retained message must not overtake another, which may be an older value of the same topic.
		c.passing, c.passed = false, e.offset
		return false
	case s.isTooOld(c, e):
		s.dropTooOld(f.name)
	default:
		s.noteOvertaking(c, e)
		s.send(&f, e, now)
	}
	c.passed = e.offset + 1
	return true
}

// schedulePassing lets the feed move cursor.passed if that has caught up, and otherwise queues the
// cursor for the pump.
func (s *Session) schedulePassing(c *cursor) {
	c.passing = c.passing || c.live || max(c.next, c.passed) >= c.feed.begun.Load()
	if !c.passing && !c.stalled {
		c.stalled, s.stalled = true, append(s.stalled, c)
	}
}

// passPage is the pump's step that lets the QoS 0 messages of one page overtake.
func (s *Session) passPage() error {
	c := s.stalled[0]
	s.stalled, c.stalled = s.stalled[1:], false
	if !s.isOpen(c) || c.passing || c.remote {
		return nil
	}
	if s.holds(c.feed.topic) {
		s.putOff(c, nil)
		return nil
	}
	p, from, _, err := s.readAhead(c, max(c.next, c.passed))
	if partition.IsRemote(err) {
		s.putOff(c, err)
		return nil
	}
	if err != nil || !s.isOpen(c) {
		if errtype.Is[*logstore.UnknownShardError](err) || isDamage(err) {
			return nil // catchUp handles it when the cursor gets there
		}
		return err
	}
	now, entries := s.v.now(), p.since(from)
	for i := range entries {
		if !s.pass(c, &entries[i], now) {
			if !s.mayPass() { // otherwise the search waits for the cursor, and catchUp resumes it
				s.schedulePassing(c)
			}
			return nil
		}
	}
	c.passed = max(c.passed, p.next)
	s.schedulePassing(c)
	return nil
}
