package session

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// walk is a new subscription's position in the retained topics. It advances as the client has
// capacity, so the number of retained messages does not affect the session's memory. Cursors
// deliver nothing during a walk.
type walk struct {
	filter, from string

	// A walk that reaches remote records of a log topic is split (putOffWalk). These fields are not
	// stored.
	only  string   // if set, the walk has only the messages of this topic
	skips []string // other walks have the messages of these topics

	// leftovers limits the walk to the messages that another walk had left to a cursor (keepWalks).
	// Such a walk is not stored.
	leftovers bool
}

// isLeftOut reports whether a retained message belongs to another walk of the filter.
func (s *Session) isLeftOut(w walk, e *entry) bool {
	if w.leftovers && !s.isLeftover(e) {
		return true
	}
	if w.only == "" && w.skips == nil {
		return false
	}
	homes := s.homesOf(e.Topic)
	isSkipped := func(home string) bool { return slices.Contains(w.skips, home) }
	return w.only != "" && !slices.Contains(homes, w.only) || slices.ContainsFunc(homes, isSkipped)
}

// allWalks returns all walks, including those that wait for the bucket. The caller must not change
// the result.
func (s *Session) allWalks() []walk {
	if s.remote == nil {
		return s.walks
	}
	return slices.Concat(s.walks, s.remote.walks)
}

// walksToSave joins the parts of split walks, so the next connection may repeat some messages.
func (s *Session) walksToSave() []walk {
	all := slices.DeleteFunc(slices.Clone(s.allWalks()), func(w walk) bool { return w.leftovers })
	if !slices.ContainsFunc(all, func(w walk) bool { return w.only != "" }) {
		return all
	}
	var joined []walk
	places := map[string]int{}
	for _, w := range all {
		if i, seen := places[w.filter]; seen {
			joined[i].from = min(joined[i].from, w.from)
		} else {
			places[w.filter], joined = len(joined), append(joined, w)
		}
	}
	return joined
}

func (s *Session) dropWalks(isOver func(walk) bool) {
	s.walks = slices.DeleteFunc(s.walks, isOver)
	if s.remote != nil {
		s.remote.walks = slices.DeleteFunc(s.remote.walks, isOver)
	}
}

// startWalk schedules the delivery of a filter's retained messages. The caller holds s.mu, as for
// all methods of Session in this file.
func (s *Session) startWalk(filter string, again bool) {
	if again {
		s.dropWalks(func(w walk) bool { return w.filter == filter })
	}
	s.walks = append(s.walks, walk{filter: filter})
}

// retainedBatch is how many retained messages one step reads at most.
const retainedBatch = 64

// sendRetained is the pump's step that sends the next retained messages.
func (s *Session) sendRetained() (err error) {
	w, changes, capacity := s.walks[0], s.changes, min(max(s.window-s.flights.len(), 1), retainedBatch)
	var batch []*entry
	s.unlocked(func() { batch, err = s.v.nextRetained(s.id.namespace(), w, capacity) })
	if err == nil {
		err = s.lookAhead(w, batch...)
	}
	if remote, is := errors.AsType[*remoteTopicError](err); is {
		if !s.closed && s.changes == changes {
			s.putOffWalk(remote)
		}
		return nil
	}
	if err != nil || s.closed || s.changes != changes {
		return err
	}
	sub, now := cmp.Or(s.subscriptions[w.filter], s.ended.byFilter[w.filter]), s.v.now()
	s.walkWaits = false
	if len(batch) == 0 || sub == nil {
		s.endWalk()
		return nil
	}
	for _, e := range batch {
		f := flight{name: string(e.Topic), retain: true, stamp: e.stamp()}
		sub.apply(e, &f)
		f.checked = s.mayRead(s.v.topicOf(s.id.namespace(), e.Topic), e)
		switch undecided := s.undecidedHome(&f, e); {
		case !f.checked && s.haltIfRevoked():
			return nil
		case undecided != nil && !s.isLeftOut(w, e):
			s.putOffWalk(undecided)
			return nil
		case !f.checked || s.isLeftOut(w, e) || sub.RetainHandling != SendAllRetained && s.isEcho(sub, e) || s.leaveToCursor(e, false):
		case !s.fits(f.qos):
			s.walkWaits = s.sink.HasCapacity()
			return nil
		default:
			s.launch(&f, e, now)
			s.ahead.noteSent(e)
		}
		s.walks[0].from = f.name + "\x00"
	}
	return nil
}

// nextRetained returns up to n retained messages of a walk, and none at its end.
func (v *View) nextRetained(namespace string, w walk, n int) (batch []*entry, _ error) {
	prefix := retainedPrefix + scoped(namespace, "")
	for bytes := 0; len(batch) < n && bytes < pageBytes; {
		key, _, _ := v.store.Seek(prefix + w.from)
		name, ok := strings.CutPrefix(key, prefix)
		if !ok {
			break
		}
		if ok, w.from = seekMatch(w.filter, name); !ok {
			continue
		}
		e, err := v.retained(namespace, name)
		if err != nil {
			return nil, err
		}
		if e != nil {
			batch, bytes = append(batch, e.named(name)), bytes+len(e.Payload)
		}
	}
	return batch, nil
}

// named returns a retained message with the topic under which it is stored. The two differ if a
// user property was mistaken for topicHeader.
func (e *entry) named(name string) *entry {
	if string(e.Topic) == name {
		return e
	}
	own := *e
	own.Topic = []byte(name)
	return &own
}

// stamp distinguishes a retained message from those that replace it. It is never 0.
func (e *entry) stamp() uint32 { return uint32(xxhash.Sum64(e.Payload)+uint64(e.time)<<1) | 1 }

// retainedAgain returns the retained message of a queued flight, or nil if it was replaced or
// removed. A cursor delivers the replacement, after the messages in between.
func (s *Session) retainedAgain(f *flight) (e *entry, err error) {
	s.unlocked(func() { e, err = s.v.retained(s.id.namespace(), f.name) })
	if e == nil || f.stamp == 0 || f.stamp == e.stamp() {
		return e, err
	}
	e = e.named(f.name)
	err = s.lookAhead(walk{}, e)
	s.leaveToCursor(e, true)
	return nil, err
}

// lookahead tracks the retained messages among the records that a session's cursors have not read
// yet. A walk finds a topic's newest value. If it sent that value while a cursor still had the same
// or an older one to deliver, the client would see the topic go backwards.
type lookahead struct {
	scanned positions
	latest  map[uint64]waitingValue // by the hash of the MQTT topic
}

// waitingValue is the last retained message of an MQTT topic that lies ahead of a cursor.
type waitingValue struct {
	location
	time   int64
	due    bool // the cursor will deliver this message, or an earlier retained one
	needed bool // no walk sends this message, so the cursor must not drop or skip it
}

// subscriptionsChanged makes the pump reevaluate everything that depends on the subscriptions.
func (s *Session) subscriptionsChanged() {
	s.changes++
	s.walkWaits, s.ahead.scanned = false, nil
	for key, value := range s.ahead.latest {
		value.due = false
		s.ahead.latest[key] = value
	}
	for _, c := range slices.Concat(s.behind, s.hurried) {
		s.schedulePassing(c)
	}
}

// leaveToCursor reports whether a cursor will deliver an MQTT topic's newest retained message, and
// if so ensures it. With force, the cursor delivers it even if it would otherwise drop it.
func (s *Session) leaveToCursor(retained *entry, force bool) bool {
	key := xxhash.Sum64(retained.Topic)
	value, found := s.ahead.latest[key]
	if len(s.rules.known) > 0 && value.time < retained.time {
		return false // the rules have changed, and the newest message lies in another shard
	}
	if c := s.cursors[value.shard]; !found || !value.due && !force || c == nil || c.position() > value.offset {
		return false
	}
	value.needed, value.due = true, true
	s.ahead.latest[key] = value
	return true
}

// noteSent records that a topic's newest retained message was sent, so that the cursor need not
// send it on behalf of an earlier walk.
func (l *lookahead) noteSent(retained *entry) {
	if key := xxhash.Sum64(retained.Topic); l.latest[key].needed {
		value := l.latest[key]
		value.needed = false
		l.latest[key] = value
	}
}

// noteOvertaking records that an entry was sent ahead of its cursor. If it is retained, the cursor
// must not send it again for a walk, nor an older value of its topic.
func (s *Session) noteOvertaking(c *cursor, e *entry) {
	if !e.Retain || len(s.ahead.latest) == 0 {
		return
	}
	if value := s.ahead.latest[xxhash.Sum64(e.Topic)]; value.shard == c.feed.shard && value.offset <= e.offset {
		s.ahead.noteSent(e)
	}
}

// isNeeded reports whether an entry replaces a retained message that a walk has skipped.
func (s *Session) isNeeded(c *cursor, e *entry) bool {
	if !e.Retain || len(s.ahead.latest) == 0 {
		return false
	}
	value := s.ahead.latest[xxhash.Sum64(e.Topic)]
	return value.needed && value.location == location{c.feed.shard, e.offset}
}

// applyMatched applies the subscriptions that wants has just matched to a flight, regardless of
// their start offsets. It reports whether there are any.
func (s *Session) applyMatched(e *entry, f *flight) (wanted bool) {
	for _, sub := range s.matched {
		if !s.isEcho(sub, e) {
			wanted = true
			sub.apply(e, f)
		}
	}
	return wanted
}

// homesOf returns the topics of the log that may hold the messages of an MQTT topic.
func (s *Session) homesOf(mqttTopic []byte) []string {
	homes := []string{string(message.HomeOf(mqttTopic))}
	for _, r := range s.rules.known {
		if matchesTopic(r.Filter, mqttTopic) {
			homes = append(homes, r.Topic)
		}
	}
	return append(homes, message.OtherTopic)
}

// lookAhead scans the shards that may hold the topics of a walk's retained messages, up to their
// ends. The error is a *remoteTopicError if one of them waits for the bucket.
func (s *Session) lookAhead(w walk, retained ...*entry) error {
	if err := s.applyRules(); err != nil {
		return err
	}
	var homes []string
	for _, e := range retained {
		if !s.isLeftOut(w, e) {
			homes = append(homes, s.homesOf(e.Topic)...)
		}
	}
	if i := slices.IndexFunc(homes, s.holds); i >= 0 {
		return &remoteTopicError{homes[i], logstore.ErrNotYet}
	}
	slices.Sort(homes)
	topics, err := s.v.reached(s.id.namespace(), slices.Compact(homes))
	if err != nil {
		return err
	}
	for t, end := range s.v.ends(topics) {
		if t.Name == message.BridgeTopic && !slices.Contains(homes, t.Name) || s.filtersFor(t) == 0 {
			continue
		}
		s.openCursor(t, end.shard, s.startIn(t, end.shard), 0) // topicCreated may not have run yet
		if err := s.scan(s.cursors[end.shard], end.offset); partition.IsRemote(err) {
			return &remoteTopicError{t.Name, err}
		} else if err != nil && !errtype.Is[*logstore.UnknownShardError](err) {
			return err
		}
	}
	return nil
}

// scan notes the retained messages between a cursor and an offset.
func (s *Session) scan(c *cursor, end int64) (err error) {
	for s.isOpen(c) && s.v.ctx.Err() == nil {
		from, changes := max(c.position(), s.ahead.scanned[c.feed.shard]), s.changes
		if from >= end {
			return nil
		}
		var p *page
		if p, from, _, err = s.readAhead(c, from); err == nil && p.next <= from && from < end {
			// Keys become visible before records, which this node must first write to its disk.
			s.unlocked(func() { err = s.v.store.AwaitDurable(s.v.ctx) })
		}
		if err != nil {
			return err
		}
		if s.changes == changes {
			s.noteRetained(c, p.since(from))
			s.ahead.scanned.set(c.feed.shard, max(from, p.next))
		}
	}
	return nil
}

func (s *Session) noteRetained(c *cursor, entries []entry) {
	for i := range entries {
		e, f := &entries[i], flight{}
		if !e.Retain {
			continue
		}
		key, wanted := xxhash.Sum64(e.Topic), s.wants(c, e, &f)
		value, known := s.ahead.latest[key]
		if !wanted && !known {
			continue
		}
		if s.ahead.latest == nil {
			s.ahead.latest = map[uint64]waitingValue{}
		}
		if !known || value.shard == c.feed.shard || value.time <= e.time { // rules may have changed the shard
			value.location, value.time = location{c.feed.shard, e.offset}, e.time
		}
		value.due = value.due || wanted && (f.qos > 0 || e.offset >= max(c.resumed, c.passed))
		s.ahead.latest[key] = value
	}
}
