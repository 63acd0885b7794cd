package session

import (
	"errors"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
)

// Unsubscribe removes subscriptions, and returns nil, ErrFilter or ErrNoSubscription for each.
// Messages in flight are completed, and retained messages that are due are still sent. After an
// error the connection must end.
func (s *Session) Unsubscribe(filters []string) ([]error, error) {
	s.changing.Lock()
	defer s.changing.Unlock()
	if err := s.awaitEchoes(); err != nil {
		return nil, err
	}
	outcomes, removed := make([]error, len(filters)), map[string]*subscription{}
	for i, name := range filters {
		if sub := s.subscriptions[name]; sub != nil && sub.leaving == nil && removed[name] == nil {
			removed[name] = sub
		} else if _, outcomes[i] = parseFilter(name); outcomes[i] == nil {
			outcomes[i] = ErrNoSubscription
		}
	}
	var renewed []logstore.Op
	if len(removed) > 0 {
		renewed = s.endRenewals() // otherwise subscribing again would repeat everything since the restore
	}
	ops, err := s.beginLeaving(removed)
	if err == nil {
		err = s.removeSubscriptions(removed, append(ops, renewed...))
	}
	if err != nil {
		return nil, err
	}
	return outcomes, nil
}

// removeSubscriptions removes subscriptions, together with other operations. The caller holds
// s.changing.
func (s *Session) removeSubscriptions(removed map[string]*subscription, also []logstore.Op) error {
	if len(removed)+len(also) == 0 {
		return nil
	}
	// The last member takes a group's requeued messages before it leaves. After a crash, the sweep
	// would drop them with a group that has no members.
	capacity := requeuedMax
	for _, sub := range removed {
		if err := s.takeRequeued(sub, 1, &capacity); err != nil {
			return err
		}
	}
	s.unsubscribe(removed, nil)
	// One transaction removes the keys and saves the progress. Otherwise a crash could lose the
	// messages in flight, or leave a subscription without its cursor.
	if err := s.save(s.durability(), also...); err != nil {
		return err
	}
	for _, sub := range removed {
		if sub.share == "" {
			continue
		}
		// If two members leave at once, each has left the requeued messages to the other.
		if err := s.takeRequeued(sub, 0, &capacity); err != nil {
			return err
		}
		if err := s.v.dropIfEmpty(sub.group(s.id.namespace())); err != nil {
			return err
		}
	}
	return nil
}

// takeRequeued takes the requeued messages of a subscription's group, up to the session's capacity,
// while the group has at most the given number of members.
func (s *Session) takeRequeued(sub *subscription, members int, capacity *int) error {
	if sub.share == "" {
		return nil
	}
	id := sub.group(s.id.namespace())
	for *capacity > 0 && s.v.anyUnder(id.key(requeuedPart)) && s.v.store.Count(filterPrefix+string(id)) <= members {
		requeued, err := s.requeuedFlights(sub, min(assignMax, *capacity))
		if err != nil || len(requeued) == 0 {
			return err
		}
		n, err := s.claimRequeued(id, requeued)
		if err != nil {
			return err
		}
		*capacity -= n
	}
	return nil
}

// claimRequeued transfers a group's requeued messages to the session, and returns their number. It
// claims them first, and transfers none if any was assigned or taken meanwhile.
func (s *Session) claimRequeued(id groupID, requeued []flight) (int, error) {
	txn := logstore.Txn{If: []logstore.Condition{s.owned}, Wait: logstore.Relaxed}
	for i := range requeued {
		f := &requeued[i]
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
	s.unsubscribe(nil, requeued)
	return len(requeued), s.save(s.durability())
}

// unsubscribe changes the session in memory, and leaves the keys to the next save.
func (s *Session) unsubscribe(subs map[string]*subscription, requeued []flight) {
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
	for _, f := range requeued {
		s.flights.number(&f)
		s.settle(&f)
		s.enqueue(&f)
	}
	s.keepWalks(subs)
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
	isClosed := func(c *cursor) bool { return !s.isOpen(c) }
	s.behind, s.hurried = slices.DeleteFunc(s.behind, isClosed), slices.DeleteFunc(s.hurried, isClosed)
}

// keepClaimed transfers a group's in-flight messages to the session, because the group may be
// deleted before they are acknowledged. A non-persistent session still requeues them when it ends.
func (s *Session) keepClaimed(id groupID) {
	prefix := len(s.id.key(claimPart)) + locationBytes
	for _, list := range [][]flight{s.flights.sent.all(), s.flights.queued.all(), s.flights.aside.all()} {
		for i := range list {
			if f := &list[i]; s.persistent && f.claim != "" && f.claim[prefix:] == string(id) {
				s.settle(f)
			}
		}
	}
}

// requeuedMax limits the requeued messages that a group's last member takes over when it leaves.
const requeuedMax = 4096

// requeuedFlights returns flights for the first messages that were sent once and then requeued to a
// group. Such a flight's claim is the group's key.
func (s *Session) requeuedFlights(sub *subscription, most int) (flights []flight, _ error) {
	v, id := s.v, sub.group(s.id.namespace())
	sources, _, err := v.sourcesOf(s.id.namespace(), sub.pattern)
	for rest := range v.under(id.key(requeuedPart)) {
		at := parseLocation(rest)
		i := slices.IndexFunc(sources, func(src source) bool { return src.shard == at.shard })
		if err != nil || len(flights) == most {
			break
		} else if i < 0 {
			continue // its topic was deleted
		}
		var e *entry
		err = v.store.AwaitRemote(v.ctx, func() (err error) {
			e, err = v.entryAt(sources[i], at.offset)
			return err
		})
		if e != nil {
			f := flight{location: at, name: sources[i].topic, claim: id.key(requeuedPart + rest), unsaved: true}
			sub.apply(e, &f)
			flights = append(flights, f)
		}
	}
	return flights, err
}
