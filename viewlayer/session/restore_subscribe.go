package session

import (
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A restore loses the newest subscriptions and sessions. Their clients subscribe again when they
// reconnect, and expect the messages that were published meanwhile. So after a recent restore, the
// first subscriptions of a connection that asks to resume its session begin at the restore point.

// renewalWindow is how long after connecting a client is assumed to be renewing its subscriptions.
const renewalWindow = time.Minute

// mayRenew reports whether a restore may have lost subscriptions of a connecting client. old is its
// stored session, or nil.
func (s *Session) mayRenew(old *stored) bool {
	switch restore := s.v.opts.Restored; {
	case !s.persistent || s.keepsBacklog || s.startedClean || !restore.IsRecent(s.v.opts.Now()):
		return false
	case old == nil:
		// After this time a lost session would have expired. Without the limit, a device that sleeps
		// longer than its session lasts would get the same messages whenever it connects.
		return s.v.opts.Now().Sub(restore.Time) < time.Duration(s.header.expiry)*time.Second
	default:
		return string(s.v.part(s.id, renewedPart)) != sortable(int64(restore.Epoch))
	}
}

// endRenewals makes the session's further subscriptions begin at the end, as usual. It returns the
// operations that record this for later connections.
func (s *Session) endRenewals() []logstore.Op {
	s.renewsUntil = 0
	restore := s.v.opts.Restored
	if !s.persistent || !restore.IsRecent(s.v.opts.Now()) {
		return nil
	}
	return []logstore.Op{logstore.Put(s.id.key(renewedPart), []byte(sortable(int64(restore.Epoch))))}
}

// mayBeRenewal reports whether a new subscription begins at the restore point. QoS 0 messages are
// not kept for offline clients.
func (s *Session) mayBeRenewal(sub *subscription) bool {
	return sub.QoS > 0 && s.v.now() < s.renewsUntil
}

// restorePoint returns where a renewed subscription begins in a shard.
func (v *View) restorePoint(rs *ruleSet, sub *subscription, t *topic.Topic, sh logstore.Shard) int64 {
	if reaches(sub.home, t) {
		return v.opts.Restored.Offset(sh)
	}
	return max(v.opts.Restored.Offset(sh), rs.starts[sh])
}

// beginAtRestorePoint moves the start of a subscription that has just begun. The caller holds
// s.changing and s.mu.
func (s *Session) beginAtRestorePoint(sub *subscription, changed map[string]*subscription) error {
	topics, err := s.v.reached(s.id.namespace(), sub.homes)
	for t, end := range s.v.ends(topics) {
		sh, start := end.shard, s.v.restorePoint(s.rules, sub, t, end.shard)
		if start >= end.offset {
			continue
		}
		s.openCursor(t, sh, s.startIn(t, sh), 0) // the cursor may be implicit so far
		if c := s.cursors[sh]; c != nil && c.position() > start {
			s.rewind(c, start, changed)
		}
		sub.since.set(sh, start)
	}
	return err
}

// rewind moves a cursor back. Existing subscriptions continue from the old position, so they get no
// duplicates.
func (s *Session) rewind(c *cursor, to int64, changed map[string]*subscription) {
	sh, was := c.feed.shard, c.position()
	for _, sub := range s.subscriptions {
		if sub.since[sh] < was && reachesAny(sub.homes, c.topic) {
			sub.since.set(sh, was)
			changed[sub.Filter] = sub
		}
	}
	for i := range s.formers {
		if f := &s.formers[i]; f.until[sh] > 0 {
			f.since.set(sh, max(f.since[sh], was))
		}
	}
	// The cursor is replaced, so that the pump discards a page that it is reading for the old one.
	passed := max(c.passed, was)
	s.cursors[sh] = &cursor{feed: c.feed, topic: c.topic, next: to, resumed: max(c.resumed, was), passed: passed, lastRetained: max(c.lastRetained, passed-1)}
	s.schedule(s.cursors[sh])
}
