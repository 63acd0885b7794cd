package group

import "time"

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
	if now.Sub(c.refusalLogged) >= refusalsLoggedEvery {
		c.refusalLogged = now
		c.opts.log.Warnf("%v", err)
	}
	return err
}
