package session

import (
	"time"

	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
)

// No read of a page waits for the bucket, because all sessions share the locks of the page cache and
// the workers of the feeds. A session rests the cursor that has met a cold record, and serves its
// other topics meanwhile. It stays connected however long the bucket fails.

// coldPause is the longest time before a cold read is repeated.
const coldPause = 250 * time.Millisecond

// awaitCold returns when a cold read is worth repeating, or when there may be other work.
func (v *View) awaitCold(err error, work <-chan struct{}) {
	select {
	case <-partition.Downloaded(err):
	case <-v.opts.After(coldPause):
	case <-work:
	case <-v.ctx.Done():
	}
}

// coldReads is what a session has put off. Session.mu guards it.
type coldReads struct {
	cursors []*cursor
	sending bool // the next queued flight or retained message waits, and no message may overtake it
}

// putOff rests a cursor after a cold read, or all sending if c is nil. The caller holds s.mu.
func (s *Session) putOff(c *cursor, err error) {
	if s.cold == nil {
		s.cold = new(coldReads)
		s.v.spawn(func() {
			s.v.awaitCold(err, s.done)
			s.resumeCold()
		})
	}
	if c == nil {
		s.cold.sending = true
	} else if !c.cold {
		c.cold, s.cold.cursors = true, append(s.cold.cursors, c)
	}
}

func (s *Session) resumeCold() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.cold.cursors {
		if c.cold = false; s.isOpen(c) && !c.live {
			s.schedule(c)
		}
	}
	s.cold = nil
	s.wake()
}
