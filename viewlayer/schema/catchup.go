package schema

import (
	"context"
	"time"
)

// freshFor is how long a catch-up serves later misfits too, so that a flood of them costs few round
// trips. A registration waits as long before it is answered
// (docs/decisions/0218-a-registration-outwaits-catch-ups.md).
const freshFor = 100 * time.Millisecond

func isFresh(since, now time.Time) bool { return !now.Before(since) && now.Sub(since) < freshFor }

// catchUp brings this node up to date before a record is called a misfit. unknown is the record's
// marker if that names no version.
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

// noteMissed spares all publishers the catch-up, so it is called only after one has succeeded.
func (c *contract) noteMissed(marker []byte, began time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.missed, c.missedAt = string(marker), began
}

// outwaitCatchUps returns when no node trusts a catch-up that began before the call.
func (r *Registry) outwaitCatchUps(ctx context.Context) error {
	if !r.Store.IsFollowing() {
		return nil
	}
	select {
	case <-r.After(freshFor):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
