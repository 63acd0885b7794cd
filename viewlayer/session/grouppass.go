package session

import (
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
)

// When the windows of all members are full, a group's cursor stops. As in a session (pass.go),
// later QoS 0 messages then overtake it. A key per shard stores the offset up to which they were
// assigned, so that no node assigns them again. The key is removed when the cursor reaches it.

// passMark is the key that says how far a group's QoS 0 messages have overtaken in a shard.
type passMark struct {
	key    string
	raw    []byte // nil if no message has overtaken
	offset int64
}

func (m *passMark) fields(c *codec) { number(c, &m.offset) }

func (g *group) readPassMark(sh logstore.Shard) (m passMark, err error) {
	m.key = g.id.key(passedPart + sortable(int64(sh)))
	if m.raw, _ = g.v.store.Get(m.key); m.raw != nil {
		err = decode(m.raw, &m)
	}
	return m, err
}

// covers reports whether an entry beyond the group's cursor was already assigned.
func (m *passMark) covers(e *entry) bool { return e.QoS == 0 && e.offset < m.offset }

// follow updates the mark in a transaction that moves the group's cursor to an offset.
func (m *passMark) follow(txn *logstore.Txn, cursor int64) {
	txn.If = append(txn.If, logstore.KeyUnchanged(m.key, m.raw))
	if m.raw != nil && cursor >= m.offset {
		txn.Do = append(txn.Do, logstore.Remove(m.key))
	}
}

// passSearch is how far this node has searched a shard for QoS 0 messages. It is not stored, so a
// backlog without such messages causes no write.
type passSearch struct {
	next        int64
	retainedEnd int64 // no retained message that waits for a window lies at or beyond this offset
}

// mayPass reports whether the assignment lets QoS 0 messages overtake.
func (a *assignment) mayPass() bool {
	return len(a.open) == 0 && len(a.full) > 0
}

// takePassing searches one page for QoS 0 messages, and assigns them to members with full windows.
// It reports whether it made progress.
//
// A node leaves the messages to other nodes whose members have capacity. It still searches after
// each turnPatience, in case those nodes are stuck or have assigned the message that stopped a
// search.
func (a *assignment) takePassing() (more bool, err error) {
	g, now := a.g, a.g.v.opts.Now()
	if !g.searching && !now.Before(g.nextSearch) {
		g.searching, g.nextSearch = true, now.Add(turnPatience)
		g.resumeSearches()
	}
	a.noteTakers()
	if !g.searching && a.turns != nil && len(a.turns.others) > 0 {
		return false, nil
	}
	for n := g.unsearched.len(); n > 0; n-- {
		sh := g.unsearched.pop()
		if !g.grown.has(sh) {
			continue
		}
		more, err = a.passIn(sh)
		switch {
		case isDamage(err): // the members are notified when the cursor reaches the damage
		case a.remote.Skips(err):
			g.unsearched.push(sh)
		case more || err != nil:
			g.unsearched.push(sh)
			return more, err
		}
	}
	g.searching = false
	return false, nil
}

// noteTakers resumes the stopped searches when the set of members that accept QoS 0 messages has
// changed, because a search stops at a message that no member accepts.
func (a *assignment) noteTakers() {
	g := a.g
	if slices.EqualFunc(a.full, g.takers, func(p *portion, s *Session) bool { return p.s == s }) {
		return
	}
	g.takers = make([]*Session, len(a.full))
	for i, p := range a.full {
		g.takers[i] = p.s
	}
	g.resumeSearches()
}

func (g *group) resumeSearches() {
	for g.stopped.len() > 0 {
		g.unsearched.push(g.stopped.pop())
	}
}

func (a *assignment) passIn(sh logstore.Shard) (more bool, err error) {
	g := a.g
	at, err := g.cursorIn(sh)
	if err != nil {
		return false, err
	}
	search := g.searches[sh]
	if end, err := partition.UnsyncedEnd(g.v.store, sh); err != nil || end <= max(at.offset, search.next) {
		return false, nil
	}
	first, err := g.v.withinBacklog(sh, at.offset)
	if err != nil {
		return false, err
	}
	mark, err := g.readPassMark(sh)
	if err != nil {
		return false, err
	}
	src, err := g.sourceOf(sh)
	if err != nil {
		return false, err
	}
	from := max(first, search.next)
	p, err := g.v.pageAt(src, from)
	if err != nil {
		return false, err
	}
	search.next = p.next
	for i, entries := 0, p.since(from); i < len(entries); i++ {
		e := &entries[i]
		if !matchesTopic(g.pattern, e.Topic) || mark.covers(e) {
			continue
		}
		if e.QoS > 0 {
			if e.Retain {
				search.retainedEnd = e.offset + 1
			}
			continue
		}
		// A retained message must not overtake another, which may be an older value of the same topic.
		if e.Retain && search.retainedEnd > first || !a.givePassing(src, e) {
			search.next = e.offset
			g.stopped.push(sh)
			break
		}
		mark.offset = e.offset + 1
	}
	if a.given == 0 {
		g.searches[sh] = search
		return search.next > from, nil
	}
	// The transaction may fail, so the next search begins at the same offset.
	a.txn.If = append(a.txn.If, logstore.KeyUnchanged(at.key, at.raw), logstore.KeyUnchanged(mark.key, mark.raw))
	a.txn.Do = append(a.txn.Do, logstore.Put(mark.key, encode(&mark)))
	return true, nil
}

// givePassing gives a QoS 0 message to the next member with a full window, if any accepts it.
func (a *assignment) givePassing(src source, e *entry) bool {
	i := a.next(a.full, func(p *portion) bool { return p.takes(src, e) })
	if i >= 0 {
		a.add(a.full[i], src, e)
	}
	return i >= 0
}

// overtakes reports whether a group's message may be sent ahead of those that wait for a window
// slot. The caller holds s.mu.
func (s *Session) overtakes(f *flight, e *entry) bool {
	return f.qos == 0 && !e.Retain && s.mayOvertake()
}

// dropDeletedPassMarks removes a group's keys for the shards that were deleted.
func (v *View) dropDeletedPassMarks(id groupID) error {
	txn := logstore.Txn{Wait: logstore.Relaxed}
	for rest := range v.under(id.key(passedPart)) {
		if v.isDeleted(logstore.Shard(parseSortable(rest))) && len(txn.Do) < assignMax {
			txn.Do = append(txn.Do, logstore.Remove(id.key(passedPart+rest)))
		}
	}
	if len(txn.Do) == 0 {
		return nil
	}
	return v.commit(txn)
}
