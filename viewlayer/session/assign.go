package session

import (
	"bytes"
	"errors"
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
)

// assignMax bounds the messages of an assignment. Each may add two conditions to its transaction.
const assignMax = blockRecords

// assignment gives messages of a shared subscription to its members in turn. One transaction moves
// the group's cursor and writes a claim for each message, on the condition that the cursor has not
// moved. So the nodes of a cluster need no lock, and one member at a time holds a message.
type assignment struct {
	g        *group
	open     []*portion // of the members that still have room
	full     []*portion // of the members that had room only for QoS 0 at the beginning
	filled   []*portion // of the members that get something
	given    int
	turn     int // the group's, which it becomes if the transaction succeeds
	turns    *turns
	deferred bool            // messages wait for other nodes
	blocked  bool            // a message waits for a member that has the right to it
	members  []*storedReader // all of the group; nil until isAwaited needs them
	txn      logstore.Txn
	losses   []loss // reported by the node whose transaction succeeds
	cold     partition.Cold
	held     []logstore.Shard // their new messages must not overtake a cold one that was returned
}

// portion is what one member gets in an assignment.
type portion struct {
	s       *Session
	sub     subscription
	reader  reader
	room    int
	flights []flight
	entries []*entry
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
	} else if err = a.takeReturned(); err == nil && len(a.txn.Do) == 0 && len(a.open) > 0 {
		err = a.takeNew()
	}
	g.live = err == nil && a.cold.Err == nil && !a.blocked && len(a.open) > 0 && (g.live || len(a.txn.Do) == 0 && !a.deferred)
	if !a.deferred {
		g.waitedFor = turn{}
	}
	a.turns.update(&a.txn, a.given, a.membersWithRoom())
	if err != nil || len(a.txn.Do) == 0 {
		if err == nil && !more {
			err = a.cold.Err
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
			p.s.sink.Disconnect(err) // this returns the claims, in case they were written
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

// portions returns a portion for each member that has room, and for each that can take only QoS 0
// messages. The members without room wake the group later.
func (g *group) portions() (open, full []*portion) {
	for _, m := range g.connectedMembers() {
		s := m.s
		s.mu.Lock()
		switch passes := s.mayPass(); {
		case !s.paused && s.hasRoom() && len(s.settled) < assignMax:
			open = append(open, &portion{s: s, sub: *m.sub, room: s.window - s.flights.len()})
		case passes && m.sub.QoS == 0:
			open = append(open, &portion{s: s, sub: *m.sub, room: s.window})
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

// takeReturned assigns the messages that members left unacknowledged.
func (a *assignment) takeReturned() error {
	g, bytes := a.g, 0
	for rest, value := range g.v.under(g.id.key(returnedPart)) {
		if len(a.open) == 0 || len(a.txn.If) == assignMax || bytes >= pageBytes {
			break
		}
		at, key := parseLocation(rest), g.id.key(returnedPart+rest)
		if slices.Contains(a.held, at.shard) {
			continue
		}
		src, err := g.sourceOf(at.shard)
		if err != nil {
			return err
		}
		e, err := g.v.entryAt(src, at.offset)
		if a.cold.Skips(err) {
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

// groupCursor is a group's cursor in a shard, with the key that stores it among others.
type groupCursor struct {
	offset int64
	key    string
	raw    []byte
	all    positions // of the key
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
		g.grown.push(sh) // until a later assignment finds the cursor at the end
		if err != nil {
			return err
		}
		if slices.Contains(a.held, sh) {
			continue
		}
		mark, err := g.readPassMark(sh)
		if err != nil {
			return err
		}
		next, err := a.takeFrom(sh, at.offset, &mark)
		if a.cold.Skips(err) {
			continue
		}
		if err != nil {
			return err
		}
		if next > at.offset {
			a.moveCursor(sh, at, next)
			mark.follow(&a.txn, next)
			g.unsearched.push(sh) // a search may have stopped behind the messages that are assigned now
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

// givePage assigns the matching messages while a member has room and the node has its turn. It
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

// next returns the index of the portion whose turn it is, among those that take a message, or -1.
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
	if len(p.flights) == p.room {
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

// deliver sends a portion to its member. The claims of a member that has left go back by advance.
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
