package group

import (
	"container/heap"
	"time"
)

// timers holds the groups that have a deadline, earliest first.
type timers []*group

func (t timers) Len() int           { return len(t) }
func (t timers) Less(i, j int) bool { return t[i].due.Before(t[j].due) }
func (t timers) Swap(i, j int) {
	t[i], t[j] = t[j], t[i]
	t[i].index, t[j].index = i, j
}

func (t *timers) Push(x any) {
	g := x.(*group)
	g.index = len(*t)
	*t = append(*t, g)
}

func (t *timers) Pop() any {
	last := len(*t) - 1
	g := (*t)[last]
	(*t)[last] = nil
	*t = (*t)[:last]
	g.index = -1
	return g
}

func (t *timers) take(g *group) {
	if g.index >= 0 {
		heap.Remove(t, g.index)
		g.due = time.Time{}
	}
}

// schedule plans the next tick of a locked group. Heartbeats extend deadlines all the time, so a
// planned tick is only ever moved earlier. A tick that comes too early does nothing, and plans the
// next. schedule reports whether Tick must be called earlier than it last returned.
func (c *Coordinator) schedule(g *group) (wake bool) {
	next := g.next()
	c.mu.Lock()
	defer c.mu.Unlock()
	if next.IsZero() || g.index >= 0 && !next.Before(g.due) {
		return false
	}
	g.due = next
	if g.index >= 0 {
		heap.Fix(&c.timers, g.index)
	} else {
		heap.Push(&c.timers, g)
	}
	if !c.nextTick.IsZero() && !next.Before(c.nextTick) {
		return false
	}
	c.nextTick = next
	return true
}

// ticksMost bounds the groups that one call of Tick handles. Each may wait for the replicated log.
const ticksMost = 256

// busyPause is how long Tick waits before it retries a locked group.
const busyPause = 50 * time.Millisecond

// Tick ends the sessions and rebalances whose time is up. It returns the time for its next call, or
// the zero time for never; Options.Wake announces a change of that time. One call handles a bounded
// number of groups, and may wait for the replicated log for each. Without a majority it handles
// none, and their deadlines are extended.
func (c *Coordinator) Tick(now time.Time) (next time.Time) {
	if err := c.opts.Store.Available(); err != nil {
		return c.sitOut(now, err)
	}
	c.goOn(now)
	whole := c.takeOver()
	c.readLost()
	var due []*group // a group that its tick makes due again waits for the next call
	c.mu.Lock()
	for len(due) < ticksMost && len(c.timers) > 0 && !c.timers[0].due.After(now) {
		due = append(due, c.timers[0])
		c.timers.take(c.timers[0])
	}
	c.mu.Unlock()
	for _, g := range due {
		if !g.turn.TryLock() {
			c.postpone(g, now.Add(busyPause))
			continue
		}
		switch {
		case g.gone:
		case !c.opts.Mine(g.name.namespace, g.name.group):
			g.giveUp(&NotCoordinatorError{g.name.group})
		case !g.sameHead():
			g.lose()
		case g.managed != nil:
			g.expire(now)
		default:
			g.tick(now)
		}
		c.unlock(g)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.nextTick = time.Time{}
	if len(c.timers) > 0 {
		c.nextTick = c.timers[0].due
	}
	if soon := now.Add(outageLook); !whole && (c.nextTick.IsZero() || soon.Before(c.nextTick)) {
		c.nextTick = soon
	}
	return c.nextTick
}

// postpone schedules a later tick for a group that another goroutine has locked.
func (c *Coordinator) postpone(g *group, at time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.groups[g.name] != g || g.index >= 0 && !at.Before(g.due) {
		return
	}
	g.due = at
	if g.index >= 0 {
		heap.Fix(&c.timers, g.index)
	} else {
		heap.Push(&c.timers, g)
	}
}
