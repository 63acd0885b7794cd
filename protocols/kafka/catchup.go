package kafka

import (
	"context"
	"time"
)

// catchUp waits until everything that was readable on any node before the call is readable here. In
// a cluster, that takes a round trip through the replicated log, which is a few milliseconds. It
// fails if there is no majority, or if the context ends.
func (s *Server) catchUp(ctx context.Context) error {
	if !s.isClustered() {
		return nil
	}
	return s.opts.Store.CatchUp(ctx)
}

// whenCaughtUp calls f after catchUp: immediately on a single node, and otherwise on another
// goroutine.
func (c *call) whenCaughtUp(f func(error)) {
	if !c.server.isClustered() {
		f(nil)
		return
	}
	c.conn.work.Go(func() { f(c.server.catchUp(c.conn.ctx)) })
}

// readCaughtUp is like whenCaughtUp, for overlapping requests whose reads must keep their order. If
// the node cannot catch up, the read is delayed by pause.
func (c *call) readCaughtUp(pause time.Duration, read func(error)) {
	if !c.server.isClustered() {
		read(nil)
		return
	}
	var err error
	c.conn.readAfter(func() {
		if err = c.server.catchUp(c.conn.ctx); err != nil && pause > 0 {
			c.sleep(pause)
		}
	}, func() { read(err) })
}

// unsurePause is how long slowDown waits.
const unsurePause = 250 * time.Millisecond

// slowDown delays a response from a node without a majority, because clients retry immediately
// after such a response.
func (c *call) slowDown() { c.sleep(unsurePause) }

// sleep waits, and reports false if the broker stops or the connection ends first.
func (c *call) sleep(d time.Duration) bool { return c.conn.pauseReading(d) == nil }
