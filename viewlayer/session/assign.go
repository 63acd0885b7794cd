package session

import (
	"bytes"
	"errors"
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
)

// assignMax limits the messages per assignment. Each may add two conditions to the transaction.
const assignMax = blockRecords

// assignment distributes messages of a shared subscription to its members round-robin. One
// transaction moves the group's cursor and writes a claim for each message, on the condition that
// the cursor has not moved. Cluster nodes therefore need no lock, and only one member holds a
// message at a time.
type assignment struct {
	g        *group
	open     []*portion // portions of the members that still have capacity
	full     []*portion // portions of the members that initially had capacity only for QoS 0
	filled   []*portion // portions with at least one message
	given    int
	turn     int // the group's round-robin position if the transaction succeeds
	turns    *turns
	deferred bool            // messages were left for other nodes
	blocked  bool            // a message waits for a member with permission to read it
	members  []*storedReader // all members of the group; nil until isAwaited needs them
	txn      logstore.Txn
	losses   []loss // reported by the node whose transaction succeeds
	remote   partition.RemoteReads
	held     []logstore.Shard // shards whose new messages must not overtake a requeued one that is in the bucket
}

// portion holds the messages that one member gets in an assignment.
type portion struct {
	s        *Session
	sub      subscription
	reader   reader
	capacity int
	flights  []flight
	entries  []*entry
}

// assign makes one assignment. It reports whether there was anything to do, and whether it has left
// messages to other nodes.
func (g *group) assign() (more, deferred bool, err error) {
	if g.outdated.Load() {
		if err := g.findSources(); err != nil {
			return false, false, err
		}
	}
	if exists, err := g.readCursors(); !exists {
		return false, false, err // the last member is leaving
	}
	if g.v.needsChunks(len(g.stored.cursors)) {
		return true, false, g.v.commit(logstore.Txn{
			If: []logstore.Condition{g.cursorsUnchanged()}, Do: g.v.putCursors(g.id, g.stored.cursors), Wait: logstore.Relaxed,
		})
	}
	a := assignment{g: g, turn: g.turn, turns: g.readTurns(), txn: logstore.Txn{Wait: logstore.Lazy}}
	a.open, a.full = g.portions()
	if a.mayPass() {
		more, err = a.takePassing()
	} else if err = a.takeRequeued(); err == nil && len(a.txn.Do) == 0 && len(a.open) > 0 {
		err = a.takeNew()
	}
	g.live = err == nil && a.remote.Err == nil && !a.blocked && len(a.open) > 0 && (g.live || len(a.txn.Do) == 0 && !a.deferred)
	if !a.deferred {
		g.waitedFor = turn{}
	}
	a.turns.update(&a.txn, a.given, a.membersWithCapacity())
	if err != nil || len(a.txn.Do) == 0 {
		if err == nil && !more {
			err = a.remote.Err
		}
		return more, a.deferred, err
	}
	return true, false, a.commit()
}

func (a *assignment) commit() error {
	g := a.g
	a.txn.If = append(a.txn.If, g.cursorsUnchanged())
	for _, p := range a.filled {
		a.txn.If = append(a.txn.If, p.s.owned)
	}
	err := g.v.commit(a.txn)
	if err == nil {
		g.turn = a.turn
		for _, l := range a.losses {
			g.lose(l)
		}
	}
	for _, p := range a.filled {
		if err == nil {
			p.deliver()
		} else if !errors.Is(err, logstore.ErrConflict) {
			p.s.sink.Disconnect(err) // this requeues the claims, in case they were written
		}
	}
	return err
}

// readCursors brings g.stored up to date, and reports whether the group exists.
func (g *group) readCursors() (exists bool, err error) {
	raw, ok := g.v.store.Get(g.id.key(progressPart))
	if ok && !bytes.Equal(raw, g.storedRaw) {
		g.stored, g.storedRaw = groupCursors{}, nil
		if err := decode(raw, &g.stored); err != nil {
			return false, err
		}
		g.storedRaw = raw
	}
	return ok, nil
}

func (g *group) cursorsUnchanged() logstore.Condition {
	return logstore.KeyIs(g.id.key(progressPart), g.storedRaw)
}

// portions returns a portion for each member that has capacity, and for each that can accept only
// QoS 0 messages. Members without capacity wake the group later.
func (g *group) portions() (open, full []*portion) {
	for _, m := range g.connectedMembers() {
		s := m.s
		s.mu.Lock()
		switch passes := s.mayPass(); {
		case !s.paused && s.hasCapacity() && len(s.settled) < assignMax:
			open = append(open, &portion{s: s, sub: *m.sub, capacity: s.window - s.flights.len()})
		case passes && m.sub.QoS == 0:
			open = append(open, &portion{s: s, sub: *m.sub, capacity: s.window})
		default:
			if passes {
				full = append(full, &portion{s: s, sub: *m.sub})
			}
			s.waitsToPass = s.waitsToPass || !passes
			if !slices.Contains(s.waiting, g) {
				s.waiting = append(s.waiting, g)
			}
		}
		s.mu.Unlock()
	}
	return open, full
}

// takeRequeued assigns the messages that members left unacknowledged.
func (a *assignment) takeRequeued() error {
	g, bytes := a.g, 0
	for rest, value := range g.v.under(g.id.key(requeuedPart)) {
		if len(a.open) == 0 || len(a.txn.If) == assignMax || bytes >= pageBytes {
			break
		}
		at, key := parseLocation(rest), g.id.key(requeuedPart+rest)
		if slices.Contains(a.held, at.shard) {
			continue
		}
		src, err := g.sourceOf(at.shard)
		if err != nil {
			return err
		}
		e, err := g.v.entryAt(src, at.offset)
		if a.remote.Skips(err) {
			a.held = append(a.held, at.shard)
			continue
		}
		if err != nil {
			return err
		}
		member := -1
		if e != nil {
			member = a.next(a.open, func(p *portion) bool { return p.mayRead(src, e) })
			if member < 0 && a.isAwaited(src, e) {
				continue
			}
		}
		a.txn.If = append(a.txn.If, logstore.KeyIs(key, value))
		a.txn.Do = append(a.txn.Do, logstore.Remove(key))
		if member >= 0 {
			a.give(member, src, e)
			bytes += len(e.Payload)
		} else if e == nil {
			a.lose(loss{src.topic, 1, leftTheLog})
		}
	}
	return nil
}

// groupCursor is a group's cursor in a shard, together with the key that stores it and other
// cursors.
type groupCursor struct {
	offset int64
	key    string
	raw    []byte
	all    positions // all cursors in the key
}

func (g *group) cursorIn(sh logstore.Shard) (groupCursor, error) {
	c := groupCursor{key: g.id.key(progressPart), raw: g.storedRaw, all: g.stored.cursors}
	if g.stored.inChunks {
		c.key, c.all = g.id.key(chunkOf(sh).part()), nil
		if c.raw, _ = g.v.store.Get(c.key); c.raw != nil && decode(c.raw, &c.all) != nil {
			return c, errUnreadable
		}
	}
	var saved bool
	if c.offset, saved = c.all[sh]; !saved {
		c.offset = g.starts[sh]
	}
	return c, nil
}

// takeNew assigns a page of the next shard that has records beyond the group's cursor.
func (a *assignment) takeNew() error {
	g := a.g
	for n := g.grown.len(); n > 0; n-- {
		sh := g.grown.pop()
		at, err := g.cursorIn(sh)
		if end, gone := partition.UnsyncedEnd(g.v.store, sh); err == nil && (gone != nil || end <= at.offset) {
			delete(g.searches, sh)
			continue
		}
		g.grown.push(sh) // keep the shard queued until an assignment finds the cursor at its end
		if err != nil {
			return err
		}
		if slices.Contains(a.held, sh) || at.offset == 0 && g.awaitsOther(sh) {
			continue
		}
		mark, err := g.readPassMark(sh)
		if err != nil {
			return err
		}
		next, err := a.takeFrom(sh, at.offset, &mark)
		if a.remote.Skips(err) {
			continue
		}
		if err != nil {
			return err
		}
		if next > at.offset {
			a.moveCursor(sh, at, next)
			mark.follow(&a.txn, next)
			g.unsearched.push(sh) // a search may have stopped after the messages that are being assigned
			return nil
		}
	}
	g.unsearched.clearWith(&g.grown)
	return nil
}

func (a *assignment) moveCursor(sh logstore.Shard, at groupCursor, next int64) {
	g, cursors := a.g, maps.Clone(at.all)
	cursors.set(sh, next)
	if len(cursors) > len(at.all) {
		maps.DeleteFunc(cursors, func(sh logstore.Shard, _ int64) bool { return g.v.isDeleted(sh) })
	}
	if g.stored.inChunks {
		a.txn.If = append(a.txn.If, logstore.KeyUnchanged(at.key, at.raw))
	}
	a.txn.Do = append(a.txn.Do, logstore.Put(at.key, encode(&cursors)))
}

// takeFrom assigns the first page from an offset on that is within the backlog limits, and returns
// where it stopped.
func (a *assignment) takeFrom(sh logstore.Shard, from int64, passed *passMark) (next int64, err error) {
	src, err := a.g.sourceOf(sh)
	allowed := from
	if err == nil && !a.g.live {
		allowed, err = a.g.v.withinBacklog(sh, from)
	}
	if err != nil {
		return 0, err
	}
	p, err := a.g.v.pageAt(src, allowed)
	if err != nil {
		return 0, err
	}
	a.lose(loss{src.topic, partition.Messages(a.g.v.store, sh, from, allowed), beyondBacklog})
	a.lose(loss{src.topic, a.g.v.removedSince(sh, p, allowed), leftTheLog})
	return a.givePage(src, p, allowed, passed), nil
}

func (a *assignment) lose(l loss) {
	if l.records > 0 {
		a.losses = append(a.losses, l)
	}
}

// givePage assigns the matching messages while a member has capacity and it is this node's turn. It
// returns where it stopped.
func (a *assignment) givePage(src source, p *page, from int64, passed *passMark) (next int64) {
	var waiting []*entry
	entries := p.since(from)
	for i := range entries {
		if matchesTopic(a.g.pattern, entries[i].Topic) && !passed.covers(&entries[i]) {
			waiting = append(waiting, &entries[i])
		}
	}
	if len(waiting) == 0 {
		return p.next
	}
	quota := a.turns.quota(len(waiting))
	for i, e := range waiting {
		if len(a.open) == 0 || i == quota {
			a.deferred = a.deferred || i == quota
			return e.offset
		}
		member := a.next(a.open, func(p *portion) bool { return p.takes(src, e) })
		if member >= 0 {
			a.give(member, src, e)
		} else if a.stopsAt(src, e) {
			return e.offset
		}
	}
	return p.next
}

// next returns the index of the next portion, in round-robin order, that accepts a message, or -1.
func (a *assignment) next(among []*portion, takes func(*portion) bool) int {
	for range among {
		a.turn++
		if i := a.turn % len(among); takes(among[i]) {
			return i
		}
	}
	return -1
}

// give assigns a message to the open portion with this index.
func (a *assignment) give(i int, src source, e *entry) {
	p := a.open[i]
	a.add(p, src, e)
	if len(p.flights) == p.capacity {
		a.open = slices.Delete(a.open, i, i+1)
	}
}

func (a *assignment) add(p *portion, src source, e *entry) {
	a.given++
	f := flight{location: location{src.shard, e.offset}, name: src.topic, checked: true, shared: true}
	p.sub.apply(e, &f)
	if f.qos > 0 {
		f.claim = p.s.id.key(claimPart + f.location.text() + string(a.g.id))
		a.txn.Do, a.txn.Wait = append(a.txn.Do, logstore.Put(f.claim, nil)), logstore.Relaxed
	}
	if len(p.flights) == 0 {
		a.filled = append(a.filled, p)
	}
	p.flights, p.entries = append(p.flights, f), append(p.entries, e)
}

// deliver sends a portion to its member. If the member has left, advance requeues its claims.
func (p *portion) deliver() {
	s, now := p.s, p.s.v.now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return
	}
	for i := range p.flights {
		if f, e := &p.flights[i], p.entries[i]; s.overtakes(f, e) {
			s.send(f, e, now)
		} else {
			s.launch(f, e, now)
		}
	}
	if s.subscriptions[p.sub.Filter] == nil { // the client has unsubscribed meanwhile
		s.keepClaimed(p.sub.group(s.id.namespace()))
	}
	s.wake()
}
