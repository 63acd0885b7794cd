package session

import (
	"maps"
	"slices"

	"github.com/cespare/xxhash/v2"
)

// In MQTT, retained messages can only be read by subscribing, so a client that wants no updates
// unsubscribes immediately. A subscription's walk over the retained messages therefore outlives the
// subscription. It sends the values that are current when it reaches them.
//
// The caller holds s.mu for all methods of Session in this file.

// endedSubscriptions are the subscriptions that were removed but still have a walk. They count
// against the session's limits, because a client that acknowledges nothing could accumulate them.
type endedSubscriptions struct {
	byFilter map[string]*subscription
	bytes    int // total size of the filters
}

func (e *endedSubscriptions) add(sub *subscription) {
	if e.byFilter == nil {
		e.byFilter = map[string]*subscription{}
	}
	e.byFilter[sub.Filter], e.bytes = sub, e.bytes+len(sub.Filter)
}

func (e *endedSubscriptions) remove(filter string) bool {
	if e.byFilter[filter] == nil {
		return false
	}
	delete(e.byFilter, filter)
	e.bytes -= len(filter)
	return true
}

// keepWalks lets removed subscriptions finish sending their retained messages. If a walk has left
// some of them to a cursor, which will no longer send them, a second walk does.
func (s *Session) keepWalks(removed map[string]*subscription) {
	walking := map[string]bool{}
	for _, w := range s.allWalks() {
		walking[w.filter] = true
	}
	anyLeft := false
	for _, value := range s.ahead.latest {
		anyLeft = anyLeft || value.needed
	}
	for _, filter := range slices.Sorted(maps.Keys(removed)) {
		sub := removed[filter]
		if sub.share != "" || !walking[filter] && !anyLeft {
			continue
		}
		s.ended.add(sub)
		if anyLeft {
			s.walks = append(s.walks, walk{filter: filter, leftovers: true})
		}
	}
}

// isLeftover reports whether a walk has left a retained message to a cursor that has not sent it
// yet.
func (s *Session) isLeftover(retained *entry) bool {
	return s.ahead.latest[xxhash.Sum64(retained.Topic)].needed
}

// endWalk removes the first walk. An ended subscription is removed with its last walk.
func (s *Session) endWalk() {
	filter := s.walks[0].filter
	s.walks = s.walks[1:]
	if s.ended.byFilter[filter] != nil && !slices.ContainsFunc(s.allWalks(), func(w walk) bool { return w.filter == filter }) {
		s.ended.remove(filter)
	}
	s.noteChange()
}

// formersToSave returns the former subscriptions and the ended ones. An ended subscription lists no
// shard, which identifies it and makes earlier releases drop it.
func (s *Session) formersToSave() []formerSubscription {
	all := slices.Clip(s.formers)
	for _, filter := range slices.Sorted(maps.Keys(s.ended.byFilter)) {
		all = append(all, formerSubscription{subscription: *s.ended.byFilter[filter]})
	}
	return all
}

// loadFormers reverses formersToSave. The walks must be loaded already.
func (s *Session) loadFormers(saved []formerSubscription) {
	walking := map[string]bool{}
	for _, w := range s.walks {
		walking[w.filter] = true
	}
	for _, f := range saved {
		if len(f.until) > 0 {
			s.formers = append(s.formers, f)
		} else if walking[f.pattern] && s.subscriptions[f.pattern] == nil {
			f.Filter = f.pattern
			s.ended.add(&f.subscription)
			s.noteRights(&f.subscription)
		}
	}
}
