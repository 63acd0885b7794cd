package amqpconn

import (
	"errors"
	"net"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
)

const (
	// RetryEvery is how often a commit is tried again while the disk is full or the majority is
	// missing.
	RetryEvery = 100 * time.Millisecond
	// blockedAfter is how long a publisher waits for memory before it counts as blocked.
	blockedAfter = time.Second
)

// GiveUp ends all waiting for memory, for room on the disk, or for a majority of the cluster.
func (c *Conn) GiveUp() { c.goneOnce.Do(func() { close(c.gone) }) }

// IsGone reports whether the connection is given up.
func (c *Conn) IsGone() bool {
	select {
	case <-c.gone:
		return true
	default:
		return false
	}
}

// Cut gives the connection up, and closes it without a word.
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
	for c.store.Available() == nil {
		select {
		case <-t.C:
		case <-c.Waits.Done():
			return
		}
	}
	c.EndWaits()
}

// Pause waits, and reports false if the connection is given up meanwhile.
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

// AwaitBucket repeats a transaction's commit while the bucket withholds a message that it rejects.
// It calls alive in between, because the client's heartbeats are not read.
func (c *Conn) AwaitBucket(alive func(), commit func() error) error {
	for {
		err := commit()
		if _, failed := errors.AsType[*logstore.BucketError](err); !failed || !c.Pause(RetryEvery) {
			return err
		}
		alive()
	}
}

// AwaitMemory waits until the budget has granted the account so many bytes. A long wait begins with
// block and ends with unblock. It calls alive in between, because the client's heartbeats are not
// read.
func (c *Conn) AwaitMemory(account *budget.Account, bytes int, block, alive, unblock func()) error {
	if account.TrySet(bytes) {
		return nil
	}
	granted := make(chan bool)
	go func() { granted <- account.Await(bytes, c.gone) }()
	tick := time.NewTicker(blockedAfter)
	defer tick.Stop()
	for blocked := false; ; blocked = true {
		select {
		case ok := <-granted:
			if blocked {
				unblock()
			}
			if !ok {
				return net.ErrClosed
			}
			return nil
		case <-tick.C:
			alive()
			if !blocked {
				block()
			}
		}
	}
}
