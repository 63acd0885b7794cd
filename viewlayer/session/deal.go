package session

import (
	"errors"
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
)

// dealMax bounds the messages of a deal. Each may add two conditions to its transaction.
const dealMax = blockRecords

// deal assigns messages of a shared subscription to its members in turn. One transaction moves the
// group's cursor and writes a claim for each message, on the condition that the cursor has not
// moved. So the nodes of a cluster need no lock, and one member at a time holds a message.
type deal struct {
	g      *group
	hands  []*hand // of the members that still have room
	dealt  []*hand // of those that got something
	txn    logstore.Txn
	losses []loss // reported by the node whose transaction succeeds
}

// hand is what one member gets in a deal.
type hand struct {
	s       *Session
	sub     subscription
	room    int
	flights []flight
	entries []*entry
}

// deal makes one deal, and reports whether there was anything to do.
func (g *group) deal() (more bool, err error) {
	if g.outdated.Load() {
		if err := g.findSources(); err != nil {
			return false, err
		}
	}
	d := deal{g: g, hands: g.openHands(), txn: logstore.Txn{Wait: logstore.Relaxed}}
	if err = d.takeReturned(); err == nil && len(d.txn.Do) == 0 && len(d.hands) > 0 {
		err = d.takeNew()
	}
	g.live = err == nil && len(d.hands) > 0 && (g.live || len(d.txn.Do) == 0)
	if err != nil || len(d.txn.Do) == 0 {
		return false, err
	}
	for _, h := range d.dealt {
		d.txn.If = append(d.txn.If, h.s.owned)
	}
	if err = g.v.commit(d.txn); err == nil {
		for _, l := range d.losses {
			g.lose(l)
		}
	}
	for _, h := range d.dealt {
		if err == nil {
			h.deliver()
		} else if !errors.Is(err, logstore.ErrConflict) {
			h.s.sink.Disconnect(err) // this returns the claims, in case they were written
		}
	}
	return true, err
}

// openHands returns a hand for each member that has room. The others wake the group later.
func (g *group) openHands() (hands []*hand) {
	g.v.mu.RLock()
	members := slices.Clone(g.members)
	g.v.mu.RUnlock()
	for _, m := range members {
		s := m.s
		s.mu.Lock()
		if !s.paused && s.hasRoom() && len(s.settled) < dealMax {
			hands = append(hands, &hand{s: s, sub: *m.sub, room: s.window - s.flights.len()})
		} else if !slices.Contains(s.waiting, g) {
			s.waiting = append(s.waiting, g)
		}
		s.mu.Unlock()
	}
	return hands
}

// takeReturned deals out the messages that members left unacknowledged.
func (d *deal) takeReturned() error {
	g, bytes := d.g, 0
	for rest, value := range g.v.under(g.id.key(returnedPart)) {
		if len(d.hands) == 0 || len(d.txn.If) == dealMax || bytes >= pageBytes {
			break
		}
		at, key := parseLocation(rest), g.id.key(returnedPart+rest)
		src, err := g.sourceOf(at.shard)
		if err != nil {
			return err
		}
		e, err := g.v.entryAt(src, at.offset)
		if err != nil {
			return err
		}
		d.txn.If = append(d.txn.If, logstore.KeyIs(key, value))
		d.txn.Do = append(d.txn.Do, logstore.Remove(key))
		if e != nil {
			d.give(src, e)
			bytes += len(e.Payload)
		} else {
			d.lose(loss{src.topic, 1, leftTheLog})
		}
	}
	return nil
}

// sourceOf returns the source of a shard. It has no name if the shard's topic was deleted.
func (g *group) sourceOf(sh logstore.Shard) (_ source, err error) {
	isIt := func(src source) bool { return src.shard == sh }
	if !slices.ContainsFunc(g.sources, isIt) {
		err = g.findSources()
	}
	if i := slices.IndexFunc(g.sources, isIt); i >= 0 {
		return g.sources[i], nil
	}
	return source{shard: sh}, err
}

// takeNew deals out a page of the next shard that has records beyond the group's cursor.
func (d *deal) takeNew() error {
	g, key := d.g, d.g.id.key(progressPart)
	raw, ok := g.v.store.Get(key)
	if !ok {
		return nil // the last member is leaving
	}
	var cursors positions
	if err := decode(raw, &cursors); err != nil {
		return err
	}
	for range g.sources {
		g.lane = (g.lane + 1) % len(g.sources)
		src := g.sources[g.lane]
		from, saved := cursors[src.shard]
		if !saved {
			from = g.starts[src.shard]
		}
		next, err := d.takeFrom(src, from)
		if err != nil {
			return err
		}
		if next > from {
			cursors.set(src.shard, next)
			g.forgetDeleted(cursors)
			d.txn.If = append(d.txn.If, logstore.KeyIs(key, raw))
			d.txn.Do = append(d.txn.Do, logstore.Put(key, encode(&cursors)))
			break
		}
	}
	return nil
}

// takeFrom deals out the first page from an offset on that is within the backlog limits, and
// returns where it stopped.
func (d *deal) takeFrom(src source, from int64) (next int64, err error) {
	allowed := from
	if !d.g.live {
		if allowed, err = d.g.v.withinBacklog(src.shard, from); err != nil {
			return 0, err
		}
	}
	p, err := d.g.v.pageAt(src, allowed)
	if err != nil {
		return 0, err
	}
	d.lose(loss{src.topic, allowed - from, beyondBacklog})
	d.lose(loss{src.topic, p.removedSince(allowed), leftTheLog})
	return d.givePage(src, p, allowed), nil
}

func (d *deal) lose(l loss) {
	if l.records > 0 {
		d.losses = append(d.losses, l)
	}
}

func (g *group) forgetDeleted(cursors positions) {
	if len(cursors) > len(g.sources) {
		maps.DeleteFunc(cursors, func(sh logstore.Shard, _ int64) bool {
			_, _, err := g.v.store.Bounds(sh)
			return err != nil
		})
	}
}

// givePage deals out the matching messages while a member has room, and returns where it stopped.
func (d *deal) givePage(src source, p *page, from int64) (next int64) {
	var matched []*struct{}
	entries := p.since(from)
	for i := range entries {
		if len(d.hands) == 0 {
			return entries[i].offset
		}
		if matched = d.g.filter.match(matched[:0], entries[i].Topic); len(matched) > 0 {
			d.give(src, &entries[i])
		}
	}
	return p.next
}

func (d *deal) give(src source, e *entry) {
	d.g.turn++
	i := d.g.turn % len(d.hands)
	h, f := d.hands[i], flight{location: location{src.shard, e.offset}, name: src.topic}
	if h.sub.apply(e, &f); f.qos > 0 {
		f.claim = h.s.id.key(claimPart + f.location.text() + string(d.g.id))
		d.txn.Do = append(d.txn.Do, logstore.Put(f.claim, nil))
	}
	if len(h.flights) == 0 {
		d.dealt = append(d.dealt, h)
	}
	if h.flights, h.entries = append(h.flights, f), append(h.entries, e); len(h.flights) == h.room {
		d.hands = slices.Delete(d.hands, i, i+1)
	}
}

// deliver sends a hand to its member. The claims of a member that has left go back by advance.
func (h *hand) deliver() {
	s, now := h.s, h.s.v.now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return
	}
	for i := range h.flights {
		s.launch(&h.flights[i], h.entries[i], now)
	}
	if s.subscriptions[h.sub.Filter] == nil { // the client has unsubscribed meanwhile
		s.keepClaimed(h.sub.group(s.id.namespace()))
	}
	s.wake()
}
