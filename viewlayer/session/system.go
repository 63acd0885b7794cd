package session

import "github.com/polylog-broker/polylog/viewlayer/message"

// Announce sends messages that are not in the log, such as those of $SYS, with QoS 0 up to the
// client's capacity. If filter is not empty, they go to that subscription only, as its retained
// messages. Announce may be called from any goroutine.
func (s *Session) Announce(messages []message.MQTT, filter string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range messages {
		e, f, wanted := entry{MQTT: messages[i]}, flight{retain: filter != ""}, false
		s.matched = s.filters.match(s.matched[:0], e.Topic)
		for _, sub := range s.matched {
			if filter == "" || filter == sub.Filter {
				wanted = true
				sub.apply(&e, &f)
			}
		}
		f.qos = 0
		if wanted && !s.paused && s.sink.HasCapacity() {
			s.transmit(&f, &e, 0)
		}
	}
}

// Announce calls Session.Announce for the sessions that subscribe to any of the messages.
func (v *View) Announce(messages []message.MQTT) {
	sessions := sessionSet{}
	v.mu.RLock()
	for _, filters := range v.filters {
		for i := range messages {
			for _, subscribers := range filters.match(nil, messages[i].Topic) {
				for s := range *subscribers {
					sessions[s] = struct{}{}
				}
			}
		}
	}
	v.mu.RUnlock()
	for s := range sessions {
		s.Announce(messages, "")
	}
}

// HasSystemSubscribers reports whether a session of this node has a filter under $SYS.
func (v *View) HasSystemSubscribers() bool {
	v.mu.RLock()
	defer v.mu.RUnlock()
	for _, filters := range v.filters {
		if filters.child([]byte("$SYS")) != nil {
			return true
		}
	}
	return false
}
