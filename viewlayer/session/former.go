package session

import (
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
)

// formerSubscription is a subscription that was replaced or removed while the session was lagging.
// It still applies to the earlier records whose topics a current subscription matches. A client
// that changes its subscriptions therefore keeps its backlog.
type formerSubscription struct {
	subscription
	until positions // the offsets at which it ended, for shards in which the session has not reached them
}

func (f *formerSubscription) fields(c *codec) {
	text(c, &f.pattern)
	f.subscription.fields(c)
	f.until.fields(c)
	if c.reading && f.pattern == "" {
		c.bad = true
	}
}

// Bounds on a session's former subscriptions, which are part of its progress.
const (
	formerMax      = 256
	formerBytesMax = 64 << 10
)

// backlogEnds returns the ends of the shards in which the session has records to read. The caller
// holds s.mu, as for all methods of Session in this file.
func (s *Session) backlogEnds() (ends positions) {
	s.openActiveCursors()
	for sh, c := range s.cursors {
		if end, err := s.v.end(sh); err == nil && c.position() < end {
			ends.set(sh, end)
		}
	}
	return ends
}

// retire turns a subscription into a former subscription, unless the session has no backlog.
func (s *Session) retire(sub *subscription, until positions) {
	if len(until) == 0 {
		return
	}
	s.dropPassedFormers()
	f := formerSubscription{subscription: *sub, until: maps.Clone(until)}
	f.since, f.homes = nil, nil
	bytes := len(f.pattern)
	for sh := range until {
		if since := max(sub.since[sh], s.replacedUntil(f.pattern, sh)); since > 0 {
			f.since.set(sh, since)
		}
	}
	for i := range s.formers {
		bytes += len(s.formers[i].pattern)
	}
	if s.formers = append(s.formers, f); len(s.formers) > formerMax || bytes > formerBytesMax {
		s.mergeFormers()
	}
}

// replacedUntil returns the offset below which a pattern is covered by former subscriptions.
func (s *Session) replacedUntil(pattern string, sh logstore.Shard) (until int64) {
	for i := range s.formers {
		if f := &s.formers[i]; f.pattern == pattern {
			until = max(until, f.until[sh])
		}
	}
	return until
}

// anyPattern is the pattern of a merged former subscription. It is not a valid filter.
const anyPattern = "##"

// mergeFormers replaces the former subscriptions with one that matches everything. The client may
// then get messages from before its present subscriptions, but it loses none.
func (s *Session) mergeFormers() {
	all := formerSubscription{subscription: subscription{filter: filter{pattern: anyPattern}}}
	all.NoLocal = true
	for i := range s.formers {
		f := &s.formers[i]
		all.QoS, all.NoLocal = max(all.QoS, f.QoS), all.NoLocal && f.NoLocal
		for sh, until := range f.until {
			all.until.set(sh, max(all.until[sh], until))
		}
	}
	s.formers = []formerSubscription{all}
}

// dropPassedFormers forgets the former subscriptions whose records the session has read.
func (s *Session) dropPassedFormers() {
	s.formers = slices.DeleteFunc(s.formers, func(f formerSubscription) bool {
		maps.DeleteFunc(f.until, func(sh logstore.Shard, until int64) bool {
			c := s.cursors[sh]
			return c == nil || c.position() >= until
		})
		return len(f.until) == 0
	})
}

// isOverlapped reports whether a subscription of the session that is not shared matches any topic
// of a pattern.
func (s *Session) isOverlapped(pattern string) bool {
	for _, sub := range s.subscriptions {
		if sub.share == "" && overlaps(sub.pattern, pattern) {
			return true
		}
	}
	return false
}

// wants reports whether the session's subscriptions match an entry, and fills in its flight.
func (s *Session) wants(c *cursor, e *entry, f *flight) (wanted bool) {
	sh, subscribed := c.feed.shard, false
	s.matched = s.filters.match(s.matched[:0], e.Topic)
	for _, sub := range s.matched {
		if sub.home == anyHome && c.topic.Hidden {
			continue
		}
		subscribed = true
		if e.offset >= sub.since[sh] && !s.isEcho(sub, e) && e.offset >= s.replacedUntil(sub.pattern, sh) {
			wanted = true
			sub.apply(e, f)
		}
	}
	for i := 0; i < len(s.formers) && subscribed; i++ {
		former := &s.formers[i]
		if former.since[sh] <= e.offset && e.offset < former.until[sh] && !s.isEcho(&former.subscription, e) &&
			(former.pattern == anyPattern || matchesTopic(former.pattern, e.Topic)) {
			wanted = true
			former.apply(e, f)
		}
	}
	f.checked = wanted && s.mayRead(c.topic, e)
	return f.checked || wanted && (s.haltIfRevoked() || s.holdIfUndecided(c, f, e)) // in both cases the cursor stays at the entry
}

func (s *Session) isEcho(sub *subscription, e *entry) bool {
	return sub.NoLocal && e.Publisher == s.publisher
}
