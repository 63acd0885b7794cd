package session

import (
	"maps"
	"slices"

	"github.com/cespare/xxhash/v2"
)

// MQTT reads retained messages only by a subscription, so a client that wants the values and no
// updates unsubscribes at once. The walk of a subscription therefore outlives it. The messages that
// it has yet to send come with their values of that later time.
//
// The caller holds s.mu for all methods of Session in this file.

// endedSubscriptions are the subscriptions that are removed and still have a walk. They count
// against the session's limits, because a client that acknowledges nothing could collect them.
type endedSubscriptions struct {
	byFilter map[string]*subscription
	bytes    int // of the filters
}

func (e *endedSubscriptions) add(sub *subscription) {
	if e.byFilter == nil {
		e.byFilter = map[string]*subscription{}
	}
	e.byFilter[sub.Filter], e.bytes = sub, e.bytes+len(sub.Filter)
}

// remove reports whether the filter was there.
func (e *endedSubscriptions) remove(filter string) bool {
	if e.byFilter[filter] == nil {
		return false
	}
	delete(e.byFilter, filter)
	e.bytes -= len(filter)
	return true
}

// keepWalks lets the walks of removed subscriptions go on. A walk may have left values to a cursor,
// which will not send them now, so a second walk picks those up.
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

// isLeftover reports whether a walk has left a retained message to a cursor that has not sent it.
func (s *Session) isLeftover(retained *entry) bool {
	return s.ahead.latest[xxhash.Sum64(retained.Topic)].needed
}

// endWalk removes the first walk, and with its last walk an ended subscription.
func (s *Session) endWalk() {
	filter := s.walks[0].filter
	s.walks = s.walks[1:]
	if s.ended.byFilter[filter] != nil && !slices.ContainsFunc(s.allWalks(), func(w walk) bool { return w.filter == filter }) {
		s.ended.remove(filter)
	}
	s.noteChange()
}

// formersToSave adds the ended subscriptions to the former ones. They have no shard in which they
// decide, which tells the two kinds apart, and makes an earlier release drop them.
func (s *Session) formersToSave() []formerSubscription {
	all := slices.Clip(s.formers)
	for _, filter := range slices.Sorted(maps.Keys(s.ended.byFilter)) {
		all = append(all, formerSubscription{subscription: *s.ended.byFilter[filter]})
	}
	return all
}

// loadFormers undoes formersToSave. The walks are loaded already.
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
