package kafka

import (
	"cmp"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// This file finds the consumers that read a queue without being members of a group. Package group
// remembers them for the operator. A member is looked up once for each connection and queue, and a
// topic that retains its records costs a fetch one comparison.

const (
	// grouplessAfter is how long a consumer must read before it is reported. That excludes a brief
	// look at a queue, and a member whose group this node learns about late.
	grouplessAfter = 2 * time.Second
	// grouplessEvery is the pause after which a consumer without a group is looked up again.
	grouplessEvery = 30 * time.Second
)

// isOwnCommand reports whether a client is one of Polylog's commands that read without a group. A
// prefix would not do: MirrorMaker's client ids begin with the name of the source cluster.
func isOwnCommand(clientID string) bool {
	return clientID == "polylog-probe" || clientID == "polylog-import"
}

// queueReading holds what a connection knows about its reading of one queue.
type queueReading struct {
	isMember   bool
	since, due time.Time // times of the first lookup and of the next one
}

// findGroupless looks up the client's membership for the queues of a fetch, where that is due.
// A fetch session lists a quiet queue only in a scan, which can delay the lookup by scanInterval.
func (c *call) findGroupless(results []fetchResult) {
	conn, clientID := c.conn, c.conn.clientID
	due, now := conn.dueQueues(results)
	if len(due) == 0 || isOwnCommand(clientID) {
		return
	}
	groups := c.server.opts.Groups
	var permanent []*topic.Topic
	reading := map[topic.ID]time.Duration{}
	for _, t := range groups.WithoutMember(conn.namespace, clientID, due) {
		m := conn.queues[t.ID]
		m.isMember, m.due = false, now.Add(grouplessAfter)
		if now.After(m.since) {
			permanent, reading[t.ID], m.due = append(permanent, t), now.Sub(m.since), now.Add(grouplessEvery)
		}
		conn.queues[t.ID] = m
	}
	if len(permanent) == 0 {
		return
	}
	c.whenCaughtUp(func(err error) {
		if err != nil {
			return // the group may be stored on the other nodes, so do not report it
		}
		for _, t := range groups.WithoutMember(conn.namespace, clientID, permanent) {
			groups.NoteGroupless(t, cmp.Or(clientID, conn.host()), reading[t.ID])
		}
	})
}

// dueQueues returns the queues of a fetch whose lookup is due. The client counts as a member for
// them until the caller finds otherwise.
func (c *connection) dueQueues(results []fetchResult) (due []*topic.Topic, now time.Time) {
	for i := range results {
		t := results[i].topic
		if results[i].code != codeNone || t.AckPolicy == topic.Retain {
			continue
		}
		m, isKnown := c.queues[t.ID]
		if m.isMember {
			continue
		}
		if now.IsZero() {
			now = c.server.opts.Now()
			if c.queues == nil || len(c.queues) >= max(mostPassed, 2*len(c.watches.byKey)) {
				c.queues = map[topic.ID]queueReading{}
			}
		}
		if !isKnown {
			m.since = now
		}
		if !now.Before(m.due) {
			m.isMember = true
			c.queues[t.ID], due = m, append(due, t)
		}
	}
	return due, now
}
