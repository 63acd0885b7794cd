package session

import (
	"errors"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
)

// Unsubscribe removes subscriptions, and returns nil, ErrFilter or ErrNoSubscription for each.
// Messages in flight are completed. After an error the connection must end.
func (s *Session) Unsubscribe(filters []string) ([]error, error) {
	s.changing.Lock()
	defer s.changing.Unlock()
	outcomes, removed := make([]error, len(filters)), map[string]*subscription{}
	for i, name := range filters {
		if sub := s.subscriptions[name]; sub != nil && sub.leaving == nil && removed[name] == nil {
			removed[name] = sub
		} else if _, outcomes[i] = parseFilter(name); outcomes[i] == nil {
			outcomes[i] = ErrNoSubscription
		}
	}
	ops, err := s.beginLeaving(removed)
	if err == nil {
		err = s.removeSubscriptions(removed, ops)
	}
	if err != nil {
		return nil, err
	}
	return outcomes, nil
}

// removeSubscriptions removes subscriptions, together with other operations. The caller holds
// s.changing.
func (s *Session) removeSubscriptions(removed map[string]*subscription, also []logstore.Op) (err error) {
	if len(removed)+len(also) == 0 {
		return nil
	}
	var returned []flight
	for _, sub := range removed {
		if returned, err = s.appendReturned(returned, sub); err != nil {
			return err
		}
	}
	s.unsubscribe(removed, returned)
	// One transaction removes the keys and saves the progress. Otherwise a crash could lose the
	// messages in flight, or leave a subscription without its cursor.
	if err := s.save(s.durability(), also...); err != nil {
		return err
	}
	room := returnedMax - len(returned)
	for _, sub := range removed {
		if sub.share != "" {
			if err := s.endGroupIfEmpty(sub, &room); err != nil {
				return err
			}
		}
	}
	return nil
}

// endGroupIfEmpty removes the group of a subscription that the session has left, unless it has members.
// Two members that leave at once have each left the returned messages to the other. So the session
// that finds the group empty takes those first, as far as it has room.
func (s *Session) endGroupIfEmpty(sub *subscription, room *int) error {
	id := sub.group(s.id.namespace())
	for !s.v.anyUnder(filterPrefix + string(id)) {
		var returned []flight
		var err error
		if *room > 0 {
			if returned, err = s.appendReturned(nil, sub); err != nil {
				return err
			}
		}
		if len(returned) == 0 {
			return s.v.dropIfEmpty(id)
		}
		n, err := s.takeLeftOver(id, returned[:min(len(returned), assignMax, *room)])
		if err != nil {
			return err
		}
		*room -= n
	}
	return nil
}

// takeLeftOver makes returned messages of a group without members the session's own, and returns
// their number. It claims them first, and takes none if another session has taken one meanwhile.
func (s *Session) takeLeftOver(id groupID, returned []flight) (int, error) {
	txn := logstore.Txn{If: []logstore.Condition{s.owned}, Wait: logstore.Relaxed}
	for i := range returned {
		f := &returned[i]
		value, isThere := s.v.store.Get(f.claim)
		if !isThere {
			return 0, nil
		}
		claim := s.id.key(claimPart + f.location.text() + string(id))
		txn.If = append(txn.If, logstore.KeyIs(f.claim, value))
		txn.Do = append(txn.Do, logstore.Remove(f.claim), logstore.Put(claim, nil))
		f.claim = claim
	}
	err := s.v.commit(txn)
	if conflict, ok := errors.AsType[*logstore.ConflictError](err); ok && conflict.Condition == 0 {
		return 0, ErrTakenOver
	} else if err != nil {
		return 0, unlessConflict(err)
	}
	s.unsubscribe(nil, returned)
	return len(returned), s.save(s.durability())
}

// unsubscribe changes the session in memory, and leaves the keys to the next save.
func (s *Session) unsubscribe(subs map[string]*subscription, returned []flight) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, sub := range subs {
		s.remove(sub)
		s.settled = append(s.settled, s.id.key(filterPart+sub.Filter), s.id.filterKey(sub.filter))
	}
	s.closeUnusedCursors()
	until := s.backlogEnds()
	for _, sub := range subs {
		if sub.share != "" {
			s.keepClaimed(sub.group(s.id.namespace()))
		} else if len(until) > 0 && s.isOverlapped(sub.pattern) {
			s.retire(sub, until)
		}
	}
	for _, f := range returned {
		s.flights.number(&f)
		s.settle(&f)
		s.flights.queued.push(&f)
	}
	s.walks = slices.DeleteFunc(s.walks, func(w walk) bool { return s.subscriptions[w.filter] == nil })
	s.subscriptionsChanged()
	s.wake()
}

// forgetSubscriptions removes the subscriptions of a closed session from memory.
func (s *Session) forgetSubscriptions() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, sub := range s.subscriptions {
		s.remove(sub)
	}
	s.closeUnusedCursors()
}

func (s *Session) closeUnusedCursors() {
	s.endImpliedCursors()
	for _, c := range s.cursors {
		if s.filtersFor(c.topic) == 0 {
			s.closeCursor(c)
		}
	}
	s.behind = slices.DeleteFunc(s.behind, func(c *cursor) bool { return !s.isOpen(c) })
}

// keepClaimed makes a group's messages in flight the session's own, because the group may end
// before they are acknowledged. A session that ends with its connection goes on giving them back.
func (s *Session) keepClaimed(id groupID) {
	prefix := len(s.id.key(claimPart)) + locationBytes
	for _, list := range [][]flight{s.flights.sent.all(), s.flights.queued.all()} {
		for i := range list {
			if f := &list[i]; s.persistent && f.claim != "" && f.claim[prefix:] == string(id) {
				s.settle(f)
			}
		}
	}
}

// returnedMax bounds the returned messages that the last members of groups take with them.
const returnedMax = 4096

// appendReturned appends flights for the messages that were sent once and have gone back to a
// group, if the session is its last member. The claim of such a flight is the group's key.
func (s *Session) appendReturned(flights []flight, sub *subscription) ([]flight, error) {
	v, id := s.v, sub.group(s.id.namespace())
	if sub.share == "" || !v.anyUnder(id.key(returnedPart)) || v.store.Count(filterPrefix+string(id)) > 1 {
		return flights, nil
	}
	sources, _, err := v.sourcesOf(s.id.namespace(), sub.pattern)
	for rest := range v.under(id.key(returnedPart)) {
		at := parseLocation(rest)
		i := slices.IndexFunc(sources, func(src source) bool { return src.shard == at.shard })
		if err != nil || len(flights) == returnedMax {
			break
		} else if i < 0 {
			continue // its topic was deleted
		}
		var e *entry
		if e, err = v.entryAt(sources[i], at.offset); e != nil {
			f := flight{location: at, name: sources[i].topic, claim: id.key(returnedPart + rest), unsaved: true}
			sub.apply(e, &f)
			flights = append(flights, f)
		}
	}
	return flights, err
}
