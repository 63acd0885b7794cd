package group

import (
	"context"
	"time"
)

// majorityCheck is how often a waiter for a group's lock checks that there is a majority.
const majorityCheck = time.Second / 2

// acquire locks the group. The error is an *UnavailableError if the cluster has no majority,
// because the lock's holder may then wait indefinitely for the outcome of its commit.
func (c *Coordinator) acquire(g *group) error {
	pause := func() <-chan time.Time { return c.opts.After(majorityCheck) }
	if err := g.turn.LockWhile(context.Background(), pause, c.opts.Store.Available); err != nil {
		return &UnavailableError{g.name.group, err}
	}
	return nil
}
