package session

import (
	"errors"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
)

// A page read never waits for the bucket, because all sessions share the page cache's locks and the
// feeds' workers. When a cursor reaches a remote record, the session pauses that cursor and serves
// its other topics. It stays connected however long the bucket fails.
//
// An in-flight or retained message that waits for the bucket must not be overtaken within its log
// topic. The session therefore holds that topic: it sets the topic's in-flight and retained
// messages aside, and the topic's cursors deliver nothing.

// coldPause is the maximum delay before a remote read is retried.
const coldPause = 250 * time.Millisecond

// awaitCold waits until a remote read should be retried, or until there may be other work.
func (v *View) awaitCold(err error, work <-chan struct{}) {
	select {
	case <-partition.Downloaded(err):
	case <-v.opts.After(coldPause):
	case <-work:
	case <-v.ctx.Done():
	}
}

// coldReads holds the work that a session has postponed, except flights.aside. Session.mu guards
// it.
type coldReads struct {
	cursors []*cursor
	held    []string      // names of the held log topics
	walks   []walk        // each is limited to one held topic
	retry   chan struct{} // ends the long pause of a suspended subscription
}

// retrySoon makes the session retry its reads within coldPause. c may be nil.
func (c *coldReads) retrySoon() {
	if c != nil && len(c.retry) == 0 {
		c.retry <- struct{}{}
	}
}

// coldTopicError names the log topic whose remote records prevent a message from being sent.
type coldTopicError struct {
	topic string
	error
}

func (e *coldTopicError) Unwrap() error { return e.error }

// comeBack ensures that the session retries its postponed work. The caller holds s.mu, as for the
// other methods in this file except resumeCold.
func (s *Session) comeBack(err error) {
	isSuspended := errors.Is(err, errSuspended)
	if s.cold != nil {
		if err != nil && !isSuspended {
			s.cold.retrySoon()
		}
		return
	}
	retry := make(chan struct{}, 1)
	s.cold = &coldReads{retry: retry}
	s.v.spawn(func() {
		if isSuspended {
			select {
			case <-retry:
			case <-s.v.opts.After(suspendedPause):
			case <-s.done:
			case <-s.v.ctx.Done():
			}
		}
		s.v.awaitCold(err, s.done)
		s.resumeCold()
	})
}

// putOff pauses a cursor after a remote read, or while its topic is held.
func (s *Session) putOff(c *cursor, err error) {
	s.comeBack(err)
	if !c.cold {
		c.cold, s.cold.cursors = true, append(s.cold.cursors, c)
	}
}

func (s *Session) holds(topic string) bool {
	return s.cold != nil && slices.Contains(s.cold.held, topic)
}

// holdCursors stops a topic's cursors from delivering.
func (s *Session) holdCursors(cold *coldTopicError) {
	s.comeBack(cold)
	if !s.holds(cold.topic) {
		s.cold.held = append(s.cold.held, cold.topic)
	}
}

// hold is like holdCursors, but also sets the topic's queued in-flight messages aside. Only the
// pump calls it.
func (s *Session) hold(cold *coldTopicError) {
	s.holdCursors(cold)
	queued := s.flights.queued.all()
	s.flights.queued = flightList{}
	for i := range queued {
		s.enqueue(&queued[i])
	}
}

// isHeld reports whether an in-flight message belongs to a held topic.
func (s *Session) isHeld(f *flight) bool {
	switch {
	case s.cold == nil:
		return false
	case f.location != (location{}):
		return s.holds(f.name)
	}
	return slices.ContainsFunc(s.homesOf([]byte(f.name)), s.holds)
}

// enqueue queues an in-flight message for the pump to send.
func (s *Session) enqueue(f *flight) {
	if s.isHeld(f) {
		s.flights.aside.push(f)
	} else {
		s.flights.queued.push(f)
	}
}

// putOffWalk lets the first walk continue without a topic, whose retained messages are sent later.
func (s *Session) putOffWalk(cold *coldTopicError) {
	s.hold(cold)
	w := s.walks[0]
	if w.only == "" {
		w.only, s.walks[0].skips = cold.topic, append(slices.Clip(w.skips), cold.topic)
	} else {
		s.walks = s.walks[1:]
		s.hold(&coldTopicError{w.only, cold.error}) // rules can place an MQTT topic's messages in several log topics
	}
	s.cold.walks = append(s.cold.walks, w)
}

func (s *Session) resumeCold() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.cold.cursors {
		c.cold = false
		if s.isOpen(c) && !c.live {
			s.schedule(c)
		}
	}
	// Append both at the end, because a pump step may be working on the first element.
	for _, f := range s.flights.aside.all() {
		s.flights.queued.push(&f)
	}
	s.flights.aside, s.walks = flightList{}, append(s.walks, s.cold.walks...)
	s.cold = nil
	s.wake()
}
