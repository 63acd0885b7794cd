package amqpconn

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
)

// A Publisher has these two committers.
const (
	plainCommitter = iota
	uploadCommitter
	committerCount
)

// mark is a position in a connection's publishes: a message count for each committer.
type mark [committerCount]int64

// progress tracks the progress of a connection's publishes, and releases the settlements that its
// barriers hold. Its lock guards the barriers too, and is acquired before a settler's lock.
type progress struct {
	mu        sync.Mutex
	changed   sync.Cond
	done      mark                  // the messages that are in the log, or whose refusal was sent to the client
	blocked   [committerCount]error // why a committer waits for the disk or for a majority
	err       error                 // why a committer has dropped messages; this ends the connection
	holding   []*Barrier
	isStalled *atomic.Bool // shows operators whether a barrier is stalled
}

// advance records that a committer's messages between two counts are done. It does nothing while an
// earlier message is unfinished.
func (p *progress) advance(committer int, from, to int64) {
	p.update(func() {
		if p.done[committer] >= from {
			p.done[committer] = max(p.done[committer], to)
		}
	})
}

// conclude records that a committer has reported the outcomes of its first n messages. An error
// means that the committer has stopped.
func (p *progress) conclude(committer int, n int64, err error) {
	p.update(func() { p.done[committer], p.err = max(p.done[committer], n), cmp.Or(p.err, err) })
}

func (p *progress) setBlocked(committer int, cause error) {
	p.update(func() { p.blocked[committer] = cause })
}

func (p *progress) update(change func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change()
	p.holding = slices.DeleteFunc(p.holding, func(b *Barrier) bool {
		b.releaseDue()
		return len(b.held) == 0
	})
	p.isStalled.Store(slices.ContainsFunc(p.holding, (*Barrier).IsStalled))
	p.changed.Broadcast()
}

// hasReached reports whether all messages before a mark are done. The caller holds the lock.
func (p *progress) hasReached(m mark) bool {
	return p.done[plainCommitter] >= m[plainCommitter] && p.done[uploadCommitter] >= m[uploadCommitter]
}

// blockageBefore returns why a message before a mark is blocked, or nil. The caller holds the lock.
func (p *progress) blockageBefore(m mark) error {
	for committer, cause := range p.blocked {
		if cause != nil && p.done[committer] < m[committer] {
			return cause
		}
	}
	return nil
}

// PublishFailure returns why the connection has dropped published messages and must end, or nil.
func (c *Conn) PublishFailure() error {
	c.progress.mu.Lock()
	defer c.progress.mu.Unlock()
	return c.progress.err
}
