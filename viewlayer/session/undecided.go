package session

import (
	"maps"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// An HTTP authentication service is asked about a filter when the client subscribes or resumes its
// session. A message can still need an answer that is not cached, for example when a wildcard
// matches a new Kafka topic. The session then holds that topic, as for a remote read, and serves
// its other topics.

// mayUseQueue asks the service about the queue that RabbitMQ would declare for a subscription. An
// existing service may rely on that check to keep a client from subscribing.
func (s *Session) mayUseQueue(p *access.Principal, rights access.Right, sub *subscription) bool {
	return s.keepsBacklog || !p.IsDelegated() || p.BackendAllows(rights, resourceOf(s.id.client(), sub.QoS))
}

func (s *Session) mayKeep(p *access.Principal, sub *subscription) bool {
	may, _ := p.MayMQTTSubscribe(sub.pattern)
	return may && s.mayUseQueue(p, access.Read, sub)
}

// awaitRequested fetches the authorization answers for new subscriptions. The caller holds no lock.
func (s *Session) awaitRequested(requests []Subscription) error {
	return s.principal.Await(func(p *access.Principal) {
		for _, requested := range requests[:min(len(requests), s.v.opts.Limits.Subscriptions)] {
			if sub, err := newSubscription(requested); err == nil {
				if may, _ := p.MayMQTTSubscribe(sub.pattern); may && s.mayUseQueue(p, access.Create|access.Read, sub) {
					s.forbiddenHome(p, sub)
				}
			}
		}
	})
}

// awaitResumed fetches the authorization answers for the subscriptions of a session that was just
// loaded.
func (s *Session) awaitResumed() error {
	return s.principal.Await(func(p *access.Principal) {
		s.mu.Lock()
		resumed := slices.Collect(maps.Values(s.subscriptions))
		s.mu.Unlock()
		for _, sub := range resumed {
			s.mayKeep(p, sub)
		}
	})
}

// awaitDelayedWill fetches the authorization answers for a will with a long delay, because an
// offline client is not rechecked. It does not wait for a failing backend.
func (v *View) awaitDelayedWill(s *stored, mqttTopic []byte) {
	if s.willDue()-s.left < time.Minute.Milliseconds() {
		return
	}
	id := v.rightsOf(s.id).Identity()
	if table := v.opts.Access; id.Kind() == access.ExternalIdentity && table.Backends() != nil && table.Backends().Failures() == nil {
		if p := table.Resume(id, s.id.namespace(), s.id.client()).Confirm(); p.Err() == nil {
			_ = p.AllowMQTTPublish(mqttTopic) // the caller decides afterwards, using the cached answer
		}
	}
}

// isUndecided reports whether only a missing answer has prevented the client from reading a
// message. The caller holds s.mu, as for the other methods below.
func (s *Session) isUndecided(t *topic.Topic, name []byte) bool {
	p := s.principal.Assuming()
	return p != s.principal && (t == nil || mayReadTopic(p, t.Latest())) && !deniesLevel(p, t, name) && p.MayMQTTRead(name) && s.mayReadName(p, name)
}

// whyHeld returns why a message that the client may not read now must wait, or nil to skip it.
func (s *Session) whyHeld(t *topic.Topic, f *flight, e *entry) error {
	generation := s.principal.Generation()
	if s.isUndecided(guardOf(s.principal, t, e), e.Topic) {
		return access.ErrUndecided
	}
	switch isOutstanding, blocksOthers := s.owesSuspended(t, f, e); {
	case isOutstanding && !blocksOthers:
		return errSuspended
	case isOutstanding && s.principal.IsRechecking(), s.principal.Generation() != generation && s.suspends():
		return access.ErrUndecided // the permission may be restored soon
	case isOutstanding, s.missesUnbound(t, e):
		s.v.topics.NoteIncident(topic.IncidentWithheld, s.id.namespace(), s.id.client(), 1, nil)
	}
	return nil
}

// holdIfUndecided holds a cursor's topic if an entry must wait, and reports whether it did.
func (s *Session) holdIfUndecided(c *cursor, f *flight, e *entry) bool {
	why := s.whyHeld(c.topic, f, e)
	if why != nil {
		s.holdCursors(&remoteTopicError{c.feed.topic, why})
	}
	return why != nil
}

// undecidedHome names the topic to hold for a flight that must wait, or returns nil.
func (s *Session) undecidedHome(f *flight, e *entry) *remoteTopicError {
	if f.checked {
		return nil
	}
	switch why := s.whyHeld(s.topicOfFlight(f, e), f, e); {
	case why == nil:
		return nil
	case f.location != (location{}):
		return &remoteTopicError{f.name, why}
	default:
		return &remoteTopicError{s.homesOf(e.Topic)[0], why}
	}
}
