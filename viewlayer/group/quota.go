package group

import "github.com/polylog-broker/polylog/viewlayer/vhostquota"

// attachQuotas tells the quotas how to count groups and their offsets.
func (c *Coordinator) attachQuotas() {
	if c.opts.Topics == nil {
		return
	}
	c.quotas = c.opts.Topics.Quotas()
	c.quotas.Count[vhostquota.Groups] = c.countGroups
	c.quotas.Count[vhostquota.EmptyGroups] = c.countEmpty
	c.quotas.Count[vhostquota.Offsets] = func(namespace string) int64 {
		return int64(c.opts.Store.Count(bookmarkPrefix + keyText(namespace)))
	}
}

// checkQuota applies the vhost's quota to a group that does not exist yet. The group is locked.
func (g *group) checkQuota() error {
	if g.exists() {
		return nil
	}
	err := g.c.quotas.Of(g.name.namespace).Admit(vhostquota.Groups, 1)
	g.admitted.Store(err == nil)
	return err
}

// countGroups includes this node's new groups, which are stored only after their first rebalance.
func (c *Coordinator) countGroups(namespace string) int64 {
	n := int64(c.opts.Store.Count(headPrefix + keyText(namespace)))
	for _, g := range c.loaded() {
		if g.name.namespace == namespace && g.admitted.Load() {
			if _, isStored := c.opts.Store.Get(g.name.headKey()); !isStored {
				n++
			}
		}
	}
	return n
}

func (c *Coordinator) countEmpty(namespace string) (n int64) {
	c.opts.Store.Scan(headPrefix+keyText(namespace), func(key string, value []byte) bool {
		if h, err := decodeHead(key, value); err == nil && h.members == 0 {
			n++
		}
		return true
	})
	return n
}

// admitOffsets reserves memory for new offsets. The quota comes first, so that refused commits take
// nothing from the memory budget of all vhosts.
func (c *Coordinator) admitOffsets(n groupName, bytes int) error {
	if _, isLimited := c.quotas.Of(n.namespace).Limit(vhostquota.Groups); isLimited {
		g, err := c.lock(n)
		if err != nil {
			return err
		}
		err = g.checkQuota()
		c.unlockLater(g)
		if err != nil {
			return err
		}
	}
	return c.opts.Store.Memory().AdmitState(bytes)
}
