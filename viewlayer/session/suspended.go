package session

import (
	"errors"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A permission can be revoked by mistake, and MQTT cannot tell a client to subscribe again. A
// subscription is therefore kept, and suspended while the permission is missing.
// The suspension is not stored.
//
// A persistent session holds the log topic meanwhile, and so keeps its QoS 1 and 2 messages. It has
// one cursor for all subscriptions, so it skips those messages if a permitted subscription reads
// the same topic.

var errSuspended = errors.New("the subscription is suspended")

// suspendedPause is the maximum time before a suspension is rechecked. A change of the permissions
// or subscriptions triggers an earlier check.
const suspendedPause = 10 * time.Second

// suspends reports whether a subscription that loses its permission is suspended rather than
// removed. A bridge without a session is disconnected instead, and subscribes again.
func (s *Session) suspends() bool {
	return !s.keepsBacklog && (s.persistent || !s.isBridge)
}

func (s *Session) isSuspended(sub *subscription) bool {
	p := s.principal.Assuming()
	return !s.mayKeep(p, sub) || s.forbiddenHome(p, sub) != nil
}

// reviewSuspensions reports the newly suspended subscriptions, and lets the others continue. The
// caller holds s.changing.
func (s *Session) reviewSuspensions() {
	before, added := s.suspended, int64(0)
	s.suspended = nil
	for name, sub := range s.subscriptions {
		if s.isSuspended(sub) {
			s.suspended = append(s.suspended, name)
			if !slices.Contains(before, name) {
				added++
			}
		}
	}
	if added > 0 {
		s.v.topics.NoteIncident(topic.IncidentSuspended, s.id.namespace(), s.id.client(), added, nil)
		s.v.opts.log.Warnf("client %q has %d subscriptions suspended, which user %q may no longer read", s.id.client(), added, s.principal.Name())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.remote.retrySoon()
}

// owesSuspended reports whether a message must be kept for a suspended subscription, and whether
// keeping it would block a permitted one. The caller holds s.mu.
func (s *Session) owesSuspended(t *topic.Topic, f *flight, e *entry) (isOutstanding, blocksOthers bool) {
	if !s.persistent || f.qos == 0 || t == nil || !s.suspends() {
		return false, false
	}
	for _, sub := range s.subscriptions {
		if s.isSuspended(sub) {
			isOutstanding = isOutstanding || matchesTopic(sub.pattern, e.Topic)
		} else if message.HoldsAnyLevel(t.Name) || sub.home == anyHome || slices.Contains(s.v.lastRules.Load().homes(sub.filter), t.Name) {
			blocksOthers = true
		}
	}
	return isOutstanding, blocksOthers
}

// isSuspended reports whether no member may currently use the shared subscription, but one of
// them may regain the permission. It uses isAwaited's results, so that a permission
// restored since then cannot make the group skip messages.
func (a *assignment) isSuspended() (suspended bool) {
	for _, m := range a.members {
		if m.subscribes {
			return false
		}
		suspended = suspended || !m.principal.IsDeleted()
	}
	return suspended
}
