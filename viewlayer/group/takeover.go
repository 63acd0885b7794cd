package group

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Several coordinators share the groups, as Options.Mine says. Each has its own store, and all
// stores follow one replicated log. These rules keep the coordinators apart:
//
//   - Every change of a group is conditional on the head that the coordinator has cached, and a
//     coordinator commits offsets only under a head that it wrote itself (claim). After a
//     coordinator's first change, no change that its predecessor had prepared can take effect.
//   - A store may lag behind the replicated log. When Mine changes, a coordinator reads no group
//     before its store has caught up (catchUp). It notices later changes by another coordinator
//     because it compares the stored head with its own each time it locks the group.
//   - Committed offsets are read after CatchUp, so that no reader misses an acknowledged commit,
//     whichever node handled it.

// serves returns an error if this coordinator cannot serve the group now.
func (c *Coordinator) serves(n groupName) error {
	if !c.opts.Mine(n.namespace, n.group) {
		return &NotCoordinatorError{n.group}
	}
	if err := c.opts.Store.Available(); err != nil {
		return &UnavailableError{n.group, err}
	}
	if err := c.catchUp(); err != nil {
		return &UnavailableError{n.group, err}
	}
	return nil
}

// CatchUp returns when the store has applied all transactions that were ordered before the call.
// The caller then sees every offset commit that was answered before.
func (c *Coordinator) CatchUp(ctx context.Context) error {
	if err := c.opts.Store.CatchUp(ctx); err != nil {
		return &UnavailableError{Err: err}
	}
	return nil
}

// catchUp waits until the store has caught up with the last reassignment of groups.
func (c *Coordinator) catchUp() error {
	term := c.term.Load()
	if c.passed.Load() >= term {
		return nil
	}
	if err := c.CatchUp(c.ctx); err != nil {
		return err
	}
	for {
		passed := c.passed.Load()
		if passed >= term || c.passed.CompareAndSwap(passed, term) {
			return nil
		}
	}
}

// Reassigned must be called as soon as the results of Options.Mine change. It unloads the groups
// that have moved away, stores nothing of them, and sends their waiting members to the new
// coordinator. Once the store has caught up, it reads the groups with members that have moved here.
// Their session timeouts restart, so members that died with their coordinator expire. It waits for
// the replicated log. Without a majority, Tick finishes the work later.
func (c *Coordinator) Reassigned() {
	c.term.Add(1)
	for _, g := range c.loaded() {
		if c.opts.Mine(g.name.namespace, g.name.group) {
			continue
		}
		g.unwanted.Store(true)
		if g.turn.TryLock() { // otherwise the lock's holder unloads it
			c.unlock(g)
		}
	}
	if !c.takeOver() {
		c.opts.Wake() // Tick tries again, with pauses
	}
}

func (c *Coordinator) loaded() []*group {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := make([]*group, 0, len(c.groups))
	for _, g := range c.groups {
		all = append(all, g)
	}
	return all
}

// takeOver loads the groups with members that have moved to this coordinator, and reports whether
// all are loaded.
func (c *Coordinator) takeOver() bool {
	c.taking.Lock()
	defer c.taking.Unlock()
	term := c.term.Load()
	if c.taken >= term {
		return true
	}
	if err := c.catchUp(); err != nil {
		c.opts.log.Infof("cannot take over group coordination yet: %v", err)
		return false
	}
	if err := c.readAll(); err != nil {
		c.opts.log.Warnf("taking over groups: %v", err) // a request for such a group also reports the error
	}
	c.taken = term
	return true
}

// readAll loads all of this coordinator's groups that have members.
func (c *Coordinator) readAll() (err error) {
	var withMembers []groupName
	c.opts.Store.Scan(headPrefix, func(key string, value []byte) bool {
		n, _, e := parseName(headPrefix, key)
		if e == nil && !c.opts.Mine(n.namespace, n.group) {
			return true
		}
		var h head
		if e == nil {
			h, e = decodeHead(key, value)
		}
		if e == nil && h.members > 0 {
			withMembers = append(withMembers, n)
		}
		err = errors.Join(err, e)
		return true
	})
	for _, n := range withMembers {
		err = errors.Join(err, c.read(n))
	}
	return err
}

// read loads a group, if it has members.
func (c *Coordinator) read(n groupName) error {
	g, err := c.take(n)
	if err != nil {
		return fmt.Errorf("group '%s' in '%s': %w", n.group, n.namespace, err)
	}
	c.unlock(g)
	return nil
}

// readLost reads those groups again that another coordinator has changed and that still belong
// here. Otherwise members that never return would never expire.
func (c *Coordinator) readLost() {
	c.mu.Lock()
	lost := c.lost
	c.lost = map[groupName]struct{}{}
	c.mu.Unlock()
	for n := range lost {
		if c.opts.Mine(n.namespace, n.group) {
			if err := c.read(n); err != nil {
				c.opts.log.Warnf("%v", err)
			}
		}
	}
}

// giveUp unloads the group, and sends its waiting members the reason.
func (g *group) giveUp(err error) {
	g.dissolve(err)
	g.c.unload(g)
}

// outageLook is how often Tick checks whether there is a quorum again.
const outageLook = time.Second

// sitOut replaces Tick while there is no majority. The groups' timeouts are paused, because a
// silent member may have been sent elsewhere and nothing can be stored. Waiting members get an
// error, so that they can look for another coordinator.
func (c *Coordinator) sitOut(now time.Time, cause error) (next time.Time) {
	c.mu.Lock()
	if c.cutOff.IsZero() {
		c.cutOff = now
	}
	c.nextTick = now.Add(outageLook)
	next = c.nextTick
	c.mu.Unlock()
	for _, g := range c.loaded() {
		if !g.turn.TryLock() {
			continue
		}
		if !g.gone {
			g.turnAway(now, &UnavailableError{g.name.group, cause})
		}
		c.unlockLater(g)
	}
	return next
}

// goOn ends an outage, if there was one, and extends all deadlines by its duration.
func (c *Coordinator) goOn(now time.Time) {
	c.mu.Lock()
	since := c.cutOff
	c.cutOff = time.Time{}
	c.mu.Unlock()
	if since.IsZero() {
		return
	}
	for _, g := range c.loaded() {
		if c.acquire(g) != nil {
			continue
		}
		if !g.gone {
			g.putOff(now.Sub(since))
		}
		c.unlock(g)
	}
}

// turnAway fails the members' waiting requests. They stay members, and may retry within a session.
func (g *classic) turnAway(now time.Time, err error) {
	for _, m := range g.members {
		if m.join != nil || m.sync != nil {
			m.fresh = false
			m.alive(now)
		}
		g.answerJoin(m, JoinResult{}, err)
		g.answerSync(m, SyncResult{}, err)
	}
}

// putOff postpones all deadlines.
func (g *classic) putOff(d time.Duration) {
	for _, m := range g.members {
		m.deadline = m.deadline.Add(d)
		if m.holding != nil && !m.revokeBy.IsZero() {
			m.revokeBy = m.revokeBy.Add(d)
		}
	}
	for id, until := range g.pending {
		g.pending[id] = until.Add(d)
	}
	if !g.deadline.IsZero() {
		g.deadline = g.deadline.Add(d)
	}
}
