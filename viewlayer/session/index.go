package session

// add enters a subscription into the indexes of the session and the view. The caller holds s.mu.
func (s *Session) add(sub *subscription) {
	v, at := s.v, place{s.id.namespace(), sub.home}
	s.subscriptions[sub.Filter] = sub
	s.account(sub, +1)
	v.mu.Lock()
	defer v.mu.Unlock()
	if sub.share != "" {
		v.join(member{s, sub})
		return
	}
	s.filters.node(sub.pattern).value = sub
	s.homes[sub.home]++
	if v.readers[at] == nil {
		v.readers[at] = sessionSet{}
	}
	v.readers[at][s] = struct{}{}
	if v.filters[at.namespace] == nil {
		v.filters[at.namespace] = new(trie[sessionSet])
	}
	n := v.filters[at.namespace].node(sub.pattern)
	if n.value == nil {
		n.value = &sessionSet{}
	}
	(*n.value)[s] = struct{}{}
}

// remove undoes add.
func (s *Session) remove(sub *subscription) {
	v, at := s.v, place{s.id.namespace(), sub.home}
	delete(s.subscriptions, sub.Filter)
	s.account(sub, -1)
	v.mu.Lock()
	defer v.mu.Unlock()
	if sub.share != "" {
		v.leave(member{s, sub})
		return
	}
	s.filters.remove(sub.pattern)
	if s.homes[sub.home]--; s.homes[sub.home] == 0 {
		delete(s.homes, sub.home)
		if delete(v.readers[at], s); len(v.readers[at]) == 0 {
			delete(v.readers, at)
		}
	}
	filters := v.filters[at.namespace]
	subscribers := *filters.node(sub.pattern).value
	if delete(subscribers, s); len(subscribers) == 0 {
		filters.remove(sub.pattern)
	}
}

// account counts a subscription in (+1) or out (-1).
func (s *Session) account(sub *subscription, delta int) {
	s.v.subscriptions.Add(int64(delta))
	s.filterBytes += delta * (len(s.id) + len(sub.Filter))
	if sub.share == "" {
		s.unshared += delta
	}
	if sub.NoLocal {
		s.noLocal += delta
	}
}
