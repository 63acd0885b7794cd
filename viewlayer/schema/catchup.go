package schema

import (
	"context"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// freshFor is how long one catch-up also covers later schema violations, so that a flood of them
// costs few round trips. If a node has not confirmed a change, the response to that change is
// delayed by the same time (docs/internals/schemas.md#changes-in-a-cluster).
const freshFor = 100 * time.Millisecond

func isFresh(since, now time.Time) bool { return !now.Before(since) && now.Sub(since) < freshFor }

// catchUp brings this node up to date before a record is declared invalid. unknown is the record's
// marker if it names no known version.
func (c *checker) catchUp(unknown []byte) error {
	if !c.r.Store.IsFollowing() {
		return nil
	}
	began := c.r.Now()
	// The checker's own catch-up counts from its end. Otherwise each record of a batch would wait
	// for a round trip when those are slow.
	if isFresh(c.caughtUp, began) || c.wasMissed(unknown, began) {
		return nil
	}
	if err := c.r.Store.CatchUp(context.Background()); err != nil {
		return err
	}
	c.caughtUp = c.r.Now()
	c.noteMissed(unknown, began)
	return nil
}

func (c *contract) wasMissed(marker []byte, now time.Time) bool {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.missed == string(marker) && isFresh(c.missedAt, now)
}

// noteMissed lets all publishers skip the catch-up, so it is called only after a catch-up has
// succeeded.
func (c *contract) noteMissed(marker []byte, began time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.missed, c.missedAt = string(marker), began
}

// AttachSpread makes each change of the registry wait for the other nodes.
func (r *Registry) AttachSpread(s topic.Spread) { r.spread.Store(&s) }

// awaitOtherNodes returns when the live nodes have the transaction seq. If one of them has not
// confirmed that, it waits until no node trusts a catch-up that began before the transaction.
func (r *Registry) awaitOtherNodes(ctx context.Context, seq uint64) error {
	if spread := r.spread.Load(); !r.Store.IsFollowing() || spread != nil && (*spread)(ctx, seq, nil) {
		return nil
	}
	select {
	case <-r.After(freshFor):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
