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

// remotePause is the maximum delay before a remote read is retried.
const remotePause = 250 * time.Millisecond

// awaitRemote waits until a remote read should be retried, or until there may be other work.
func (v *View) awaitRemote(err error, work <-chan struct{}) {
	select {
	case <-partition.Downloaded(err):
	case <-v.opts.After(remotePause):
	case <-work:
	case <-v.ctx.Done():
	}
}

// remoteReads holds a session's postponed work, except flights.aside. Session.mu guards it.
type remoteReads struct {
	cursors []*cursor
	held    []string      // names of the held log topics
	walks   []walk        // each is limited to one held topic
	retry   chan struct{} // ends the long pause of a suspended subscription
}

// retrySoon makes the session retry its reads within remotePause. c may be nil.
func (c *remoteReads) retrySoon() {
	if c != nil && len(c.retry) == 0 {
		c.retry <- struct{}{}
	}
}

// remoteTopicError names the log topic whose remote records prevent a message from being sent.
type remoteTopicError struct {
	topic string
	error
}

func (e *remoteTopicError) Unwrap() error { return e.error }

// comeBack ensures that the session retries its postponed work. The caller holds s.mu, as for the
// other methods in this file except resumeRemote.
func (s *Session) comeBack(err error) {
	isSuspended := errors.Is(err, errSuspended)
	if s.remote != nil {
		if err != nil && !isSuspended {
			s.remote.retrySoon()
		}
		return
	}
	retry := make(chan struct{}, 1)
	s.remote = &remoteReads{retry: retry}
	s.v.spawn(func() {
		if isSuspended {
			select {
			case <-retry:
			case <-s.v.opts.After(suspendedPause):
			case <-s.done:
			case <-s.v.ctx.Done():
			}
		}
		s.v.awaitRemote(err, s.done)
		s.resumeRemote()
	})
}

// putOff pauses a cursor after a remote read, or while its topic is held.
func (s *Session) putOff(c *cursor, err error) {
	s.comeBack(err)
	if !c.remote {
		c.remote, s.remote.cursors = true, append(s.remote.cursors, c)
	}
}

func (s *Session) holds(topic string) bool {
	return s.remote != nil && slices.Contains(s.remote.held, topic)
}

func (s *Session) holdCursors(remote *remoteTopicError) {
	s.comeBack(remote)
	if !s.holds(remote.topic) {
		s.remote.held = append(s.remote.held, remote.topic)
	}
}

// hold is like holdCursors, but also sets the topic's queued in-flight messages aside. Only the
// pump calls it.
func (s *Session) hold(remote *remoteTopicError) {
	s.holdCursors(remote)
	queued := s.flights.queued.all()
	s.flights.queued = flightList{}
	for i := range queued {
		s.enqueue(&queued[i])
	}
}

func (s *Session) isHeld(f *flight) bool {
	switch {
	case s.remote == nil:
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

// putOffWalk postpones one topic's retained messages, so that the first walk can continue with the
// others.
func (s *Session) putOffWalk(remote *remoteTopicError) {
	s.hold(remote)
	w := s.walks[0]
	if w.only == "" {
		w.only, s.walks[0].skips = remote.topic, append(slices.Clip(w.skips), remote.topic)
	} else {
		s.walks = s.walks[1:]
		s.hold(&remoteTopicError{w.only, remote.error}) // rules can place an MQTT topic's messages in several log topics
	}
	s.remote.walks = append(s.remote.walks, w)
}

func (s *Session) resumeRemote() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.remote.cursors {
		c.remote = false
		if s.isOpen(c) && !c.live {
			s.schedule(c)
		}
	}
	// Append both at the end, because a pump step may be working on the first element.
	for _, f := range s.flights.aside.all() {
		s.flights.queued.push(&f)
	}
	s.flights.aside, s.walks = flightList{}, append(s.walks, s.remote.walks...)
	s.remote = nil
	s.wake()
}
