package session

import (
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
)

// A group and its backlog are deleted with its last member. A client that switches from a shared
// subscription to an overlapping one therefore stays a member for the messages that were waiting
// when it unsubscribed. subscription.leaving stores where those messages end.

func (v *View) groupPositions(id groupID) (cursors positions, err error) {
	if raw, ok := v.store.Get(id.key(progressPart)); ok {
		err = decode(raw, &cursors)
	}
	for _, raw := range v.under(id.key(chunkPart)) {
		if err == nil {
			err = decode(raw, &cursors)
		}
	}
	return cursors, err
}

// backlogToKeep returns the ends of the shards in which a shared subscription has waiting records,
// if a subscription that the session keeps may match them.
func (s *Session) backlogToKeep(sub *subscription, removed map[string]*subscription) (ends positions, _ error) {
	v := s.v
	if sub.share == "" || !s.hasSuccessor(sub, removed) {
		return nil, nil
	}
	cursors, err := v.groupPositions(sub.group(s.id.namespace()))
	if err != nil {
		return nil, err
	}
	sources, _, err := v.sourcesOf(s.id.namespace(), sub.pattern)
	for _, src := range sources {
		if end, err := v.end(src.shard); err == nil && cursors[src.shard] < end {
			ends.set(src.shard, end)
		}
	}
	return ends, err
}

// hasSuccessor reports whether a remaining subscription matches any topic of sub.
func (s *Session) hasSuccessor(sub *subscription, removed map[string]*subscription) bool {
	for name, other := range s.subscriptions {
		if other != sub && other.leaving == nil && removed[name] == nil && overlaps(other.pattern, sub.pattern) {
			return true
		}
	}
	return false
}

// beginLeaving removes the subscriptions that must keep a backlog from the list removed, and
// returns the operations that store them.
func (s *Session) beginLeaving(removed map[string]*subscription) (ops []logstore.Op, _ error) {
	for _, sub := range slices.Collect(maps.Values(removed)) {
		ends, err := s.backlogToKeep(sub, removed)
		if err != nil {
			return nil, err
		}
		if ends == nil {
			continue
		}
		s.mu.Lock()
		sub.leaving = ends
		s.noteLeaving()
		s.mu.Unlock()
		delete(removed, sub.Filter)
		ops = append(ops, s.putOps(sub)...)
	}
	return ops, nil
}

// noteLeaving makes the next periodic save call finishLeaving. The caller holds s.mu.
func (s *Session) noteLeaving() {
	s.isLeaving = true
	s.noteChange()
}

// finishLeaving removes the subscriptions whose groups have assigned their backlog, or that no
// other subscription overlaps any more.
func (s *Session) finishLeaving() error {
	s.changing.Lock()
	defer s.changing.Unlock()
	done, waiting := map[string]*subscription{}, false
	for name, sub := range s.subscriptions {
		if sub.leaving == nil {
			continue
		}
		cursors, err := s.v.groupPositions(sub.group(s.id.namespace()))
		if err != nil {
			return err
		}
		behind := false
		for sh, end := range sub.leaving {
			behind = behind || cursors[sh] < end && !s.v.isDeleted(sh)
		}
		if behind && s.hasSuccessor(sub, nil) {
			waiting = true
		} else {
			done[name] = sub
		}
	}
	s.mu.Lock()
	s.isLeaving = false
	if waiting {
		s.noteLeaving()
	}
	s.mu.Unlock()
	return s.removeSubscriptions(done, nil)
}

// takes reports whether a member may get a record that the group has not assigned before.
func (p *portion) takes(src source, e *entry) bool {
	return (p.sub.leaving == nil || e.offset < p.sub.leaving[src.shard]) && p.mayRead(src, e)
}
