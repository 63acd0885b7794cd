package group

import (
	"time"
)

// refusalsLoggedEvery bounds the log lines of clients that keep joining over the limit.
const refusalsLoggedEvery = time.Minute

// admitGroup returns a *TooManyGroupsError unless a group, which is in memory already, may get its
// first member. Groups without members commit and fetch offsets whatever the limit.
func (c *Coordinator) admitGroup(name string) error {
	now := c.opts.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.groups) <= c.opts.GroupsMax {
		return nil
	}
	err := &TooManyGroupsError{name, c.opts.GroupsMax}
	if c.refusals.Due(now, refusalsLoggedEvery) {
		c.opts.log.Warnf("%v", err)
	}
	return err
}

const (
	// entryBytes is the approximate memory overhead of a key or a member.
	entryBytes = 256
	// usualMemberBytes is the size of the metadata of a consumer that reads a few dozen topics.
	usualMemberBytes = 4 << 10
)

// admitSize returns budget.ErrFull if there is no memory or quota for a member. An ordinary member
// of a group that exists is always admitted, so that a consumer can be restarted.
func (c *Coordinator) admitSize(g *group, size int, known *member) error {
	if err := g.checkQuota(); err != nil {
		return err
	}
	if known != nil {
		size -= known.size()
	}
	if g.exists() && size <= usualMemberBytes {
		return nil
	}
	return c.opts.Store.Memory().AdmitState(2 * (entryBytes + len(g.name.group) + size)) // the member is also stored as a key
}
