package session

// add adds a subscription to the indexes of the session and the view. The caller holds s.mu.
func (s *Session) add(sub *subscription) {
	v, namespace := s.v, s.id.namespace()
	s.subscriptions[sub.Filter] = sub
	s.account(sub, +1)
	s.noteRights(sub)
	if sub.share == "" {
		sub.homes = s.rules.homes(sub.filter)
		s.addHomes(sub.homes)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if sub.share != "" {
		v.join(member{s, sub})
		return
	}
	s.filters.node(sub.pattern).value = sub
	if v.filters[namespace] == nil {
		v.filters[namespace] = new(trie[sessionSet])
	}
	n := v.filters[namespace].node(sub.pattern)
	if n.value == nil {
		n.value = &sessionSet{}
	}
	(*n.value)[s] = struct{}{}
}

// addHomes registers the session as a reader of log topics, for one more subscription.
func (s *Session) addHomes(homes []string) {
	v := s.v
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, home := range homes {
		at := place{s.id.namespace(), home}
		s.homes[home]++
		if v.readers[at] == nil {
			v.readers[at] = sessionSet{}
		}
		v.readers[at][s] = struct{}{}
	}
}

func (s *Session) remove(sub *subscription) {
	v, namespace := s.v, s.id.namespace()
	delete(s.subscriptions, sub.Filter)
	s.account(sub, -1)
	v.mu.Lock()
	defer v.mu.Unlock()
	if sub.share != "" {
		v.leave(member{s, sub})
		return
	}
	s.filters.remove(sub.pattern)
	for _, home := range sub.homes {
		if s.homes[home]--; s.homes[home] > 0 {
			continue
		}
		at := place{namespace, home}
		delete(s.homes, home)
		delete(v.readers[at], s)
		if len(v.readers[at]) == 0 {
			delete(v.readers, at)
		}
	}
	filters := v.filters[namespace]
	subscribers := *filters.node(sub.pattern).value
	delete(subscribers, s)
	if len(subscribers) == 0 {
		filters.remove(sub.pattern)
	}
}

// account updates the counters for a subscription that is added (+1) or removed (-1).
func (s *Session) account(sub *subscription, delta int) {
	s.v.subscriptions.Add(int64(delta))
	s.filterBytes += delta * (len(s.id) + len(sub.Filter))
	s.indexBytes += delta * sub.memory(s.id)
	if sub.share == "" {
		s.unshared += delta
	}
	if sub.share == "" && sub.QoS == 0 {
		s.qos0Filters += delta
	}
	if sub.NoLocal {
		s.noLocal.Add(int32(delta))
	}
}
