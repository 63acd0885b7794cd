package session

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/logstore"
)

// In a cluster, the node that sees a message first would always get it. A group therefore has a key
// that lists the nodes whose members have capacity, with the number of messages that each has
// received. Each listed node takes only enough of the waiting messages to keep the members even. A
// node leaves the list when its members are full, and then takes what it can, so that a backlog has
// no extra cost.

const (
	turnPoll = 10 * time.Millisecond
	// turnPatience is how long a node leaves waiting messages for other nodes that are not taking any.
	turnPatience = 500 * time.Millisecond
)

type turn struct {
	process        string
	members, given int64
}

// turnList is the value of a group's turnsPart key.
type turnList []turn

func (l *turnList) fields(c *codec) {
	list(c, (*[]turn)(l), func(c *codec, t *turn) {
		text(c, &t.process)
		number(c, &t.members)
		number(c, &t.given)
	})
}

// turns is the list as one assignment has read it, with its changes.
type turns struct {
	g       *group
	raw     []byte
	others  turnList
	own     *turn // nil if this node is not listed
	dropped bool  // dropStuck has changed other nodes' entries
}

// readTurns returns nil if the group's nodes take no turns.
func (g *group) readTurns() *turns {
	v := g.v
	if !v.store.IsFollowing() {
		return nil
	}
	ts := &turns{g: g}
	var all turnList
	if ts.raw, _ = v.store.Get(g.id.key(turnsPart)); decode(ts.raw, &all) != nil {
		all = nil // the next change replaces an unreadable list
	}
	for _, t := range all {
		if t.process == v.process {
			ts.own = &t
		} else if t.members > 0 && !v.isDead(t.process) {
			ts.others = append(ts.others, t)
		}
	}
	return ts
}

// quota returns how many of the waiting messages this node may take.
func (ts *turns) quota(waiting int) int {
	if ts == nil || ts.own == nil || len(ts.others) == 0 {
		return math.MaxInt
	}
	members, given := ts.own.members, ts.own.given+int64(waiting)
	for _, t := range ts.others {
		members, given = members+t.members, given+t.given
	}
	share := (given*ts.own.members + members - 1) / members
	quota := int(max(share-ts.own.given, 0))
	if quota < waiting && ts.dropStuck() {
		return ts.quota(waiting)
	}
	return quota
}

// dropStuck removes the node that is furthest behind from the list, if it has taken nothing for too
// long. That node adds itself again when it resumes.
func (ts *turns) dropStuck() bool {
	g, now := ts.g, ts.g.v.opts.Now()
	last := slices.MinFunc(ts.others, func(a, b turn) int { return cmp.Compare(a.given*b.members, b.given*a.members) })
	if g.waitedFor != last {
		g.waitedFor, g.waitingSince = last, now
	}
	if now.Sub(g.waitingSince) < turnPatience {
		return false
	}
	ts.others, ts.dropped = slices.DeleteFunc(ts.others, func(t turn) bool { return t == last }), true
	return true
}

// update adds the list's update to a transaction. given is the number of messages that the
// transaction assigns, and members is the number of local members that still have capacity
// afterwards.
func (ts *turns) update(txn *logstore.Txn, given, members int) {
	switch {
	case ts == nil, ts.own == nil && members == 0, ts.own != nil && len(ts.others) == 0 && ts.isAlone():
		return
	case ts.own == nil || given == 0 && members > 0 && ts.own.members != int64(members):
		var level int64
		for _, t := range ts.others {
			level = max(level, t.given/t.members)
		}
		ts.own = &turn{ts.g.v.process, int64(members), level * int64(members)}
	case given == 0 && members > 0 && !ts.dropped:
		return
	case members == 0:
		ts.own = nil
	default:
		ts.own.given += int64(given)
	}
	ts.write(txn)
}

// isAlone reports whether the stored list has no other node.
func (ts *turns) isAlone() bool { return bytes.Equal(ts.raw, encode(&turnList{*ts.own})) }

func (ts *turns) write(txn *logstore.Txn) {
	all, key := ts.others, ts.g.id.key(turnsPart)
	if ts.own != nil {
		all = append(all, *ts.own)
	}
	txn.If = append(txn.If, logstore.KeyUnchanged(key, ts.raw))
	txn.Do = append(txn.Do, logstore.Put(key, encode(&all)))
}

// leaveTurns takes the node off the list when its last member has gone. If no other node is
// listed, it first waits for that member's disconnection, which may delete the whole group.
func (g *group) leaveTurns() {
	g.v.mu.RLock()
	departed := g.departed
	g.v.mu.RUnlock()
	if ts := g.readTurns(); departed != nil && ts != nil && len(ts.others) == 0 {
		<-departed
	}
	if ts := g.readTurns(); ts != nil && ts.own != nil {
		txn := logstore.Txn{Wait: logstore.Relaxed}
		ts.own = nil
		ts.write(&txn)
		_ = g.v.commit(txn) // on error, the other nodes wait for turnPatience once
	}
}
