package amqpconn

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/logstore"
)

// RetryEvery is how often a commit is repeated while the disk is full or the majority is missing.
const RetryEvery = 100 * time.Millisecond

// GiveUp abandons the connection, which cancels all waits for memory, disk space or a majority.
func (c *Conn) GiveUp() { c.goneOnce.Do(func() { close(c.gone) }) }

// IsGone reports whether the connection was abandoned.
func (c *Conn) IsGone() bool {
	select {
	case <-c.gone:
		return true
	default:
		return false
	}
}

// Cut abandons the connection, and closes its socket without a closing handshake.
func (c *Conn) Cut() {
	c.GiveUp()
	c.sock.Close()
	go c.watchMajority()
}

// watchMajority ends Waits when the majority is lost, so that the end of the connection does not
// wait for unknown outcomes.
func (c *Conn) watchMajority() {
	t := time.NewTicker(RetryEvery)
	defer t.Stop()
	for c.o.Store.Available() == nil {
		select {
		case <-t.C:
		case <-c.Waits.Done():
			return
		}
	}
	c.EndWaits()
}

// Pause waits for a duration, and returns false if the connection is abandoned meanwhile.
func (c *Conn) Pause(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-c.gone:
		return false
	}
}

// AwaitBucket retries a transaction's commit while a message that it rejects cannot be read from
// the bucket. The client counts as alive meanwhile, because its heartbeats are not read.
func (c *Conn) AwaitBucket(commit func() error) error {
	for {
		err := commit()
		if _, failed := errors.AsType[*logstore.BucketError](err); !failed || !c.Pause(RetryEvery) {
			return err
		}
		c.dialect.NoteAlive()
	}
}

// MakeDurable waits until everything that was committed so far is on disk.
func (c *Conn) MakeDurable() error { return c.o.Store.AwaitDurable(context.Background()) }

// blockage counts the reasons for which a connection is blocked. The reader can wait for memory
// while the publisher waits for the disk.
type blockage struct {
	mu      sync.Mutex
	reasons int
}

// Block tells the client and operators that publishing is blocked, until every Block has a matching
// Unblock.
func (c *Conn) Block(reason string) {
	c.o.Counters.PublishersBlocked.Add(1)
	c.blocked.mu.Lock()
	defer c.blocked.mu.Unlock()
	c.Listed.Blocked.Store(true)
	if c.blocked.reasons++; c.blocked.reasons == 1 {
		c.dialect.TellBlocked(reason)
	}
}

// Unblock ends the wait of one Block.
func (c *Conn) Unblock() {
	c.blocked.mu.Lock()
	defer c.blocked.mu.Unlock()
	if c.blocked.reasons--; c.blocked.reasons == 0 {
		c.Listed.Blocked.Store(false)
		c.dialect.TellUnblocked()
	}
}
