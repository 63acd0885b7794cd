package session

import (
	"maps"
	"slices"
	"time"
)

// This is the model's part for the messages of shared subscriptions.

func (c *subscriber) checkShared(d delivery) {
	m, p := c.m, c.m.log[d.n]
	delete(m.groups[d.group], d.n)
	for _, other := range m.clients {
		if delete(other.kept, d.key()); d.qos == 0 {
			delete(other.begun, d.key()) // a member with QoS 0 has got a returned message
		}
	}
	if p.qos > 0 {
		return
	}
	s := stream{p.topic, 0, p.epoch, d.group}
	if m.assigned[d.key()] || c.newest[s] > d.n {
		m.fail("%s got message %d of %s a second time, or after %d", c.name, d.n, d.group, c.newest[s])
	}
	m.assigned[d.key()], c.newest[s] = true, d.n
}

func (c *subscriber) hasQueued(is func(flight) bool) bool {
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	return slices.ContainsFunc(c.s.flights.queued.all(), is)
}

// forgiveGroups is called when a connection ends with a QoS 0 message that it has not sent. The
// model does not know which message of which group that was.
func (m *model) forgiveGroups() {
	for _, owed := range m.groups {
		clear(owed)
	}
	for _, c := range m.clients {
		clear(c.kept)
		maps.DeleteFunc(c.begun, func(_ int, d delivery) bool { return d.group != "" })
	}
}

// expectNoWaitingSharedQoS0 checks that full windows hold no QoS 0 message of a group back. Nodes
// that take turns, and members that are leaving, may delay it.
func (m *model) expectNoWaitingSharedQoS0() {
	isLeaving := func(c *subscriber) bool {
		if !c.online {
			return false
		}
		c.s.mu.Lock()
		defer c.s.mu.Unlock()
		return c.s.isLeaving
	}
	if _, n := m.waitingSharedQoS0(); n >= 0 && (len(m.nodes.nodes) > 1 || slices.ContainsFunc(m.clients, isLeaving)) {
		m.note("three seconds pass")
		time.Sleep(3 * time.Second)
		for _, c := range m.clients {
			if c.online {
				c.read()
			}
		}
	}
	if name, n := m.waitingSharedQoS0(); n >= 0 {
		m.fail("%s waits for message %d, which has QoS 0", name, n)
	}
}

// waitingSharedQoS0 returns a message that a connected member should have got, or -1.
func (m *model) waitingSharedQoS0() (group string, n int) {
	if slices.ContainsFunc(m.clients, func(c *subscriber) bool { return c.online && c.isSendingOthers() }) {
		return "", -1
	}
	for _, name := range modelGroups {
		isMember := func(c *subscriber) bool { _, ok := c.filters[name]; return ok && c.online }
		if !slices.ContainsFunc(m.clients, isMember) {
			continue
		}
		pattern, _ := patternOf(name)
		for n := m.created[name]; n < len(m.log); n++ {
			p := m.log[n]
			if p.qos > 0 || !matches(pattern, p.topic) || m.assigned[delivery{n: n, group: name}.key()] {
				continue
			}
			if p.retain {
				break // it may wait for an earlier retained message, and the later ones wait with it
			}
			if m.groups[name][n] {
				return name, n
			}
		}
	}
	return "", -1
}
