package logstore

import "sort"

// Seek returns the first key that is not less than from, and its value, which must not be changed.
// Unlike Scan it takes no snapshot, so it is cheap enough to call for each message.
func (s *Store) Seek(from string) (key string, value []byte, found bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	s.st.KV.Map.Ascend(from, func(k string, v []byte) bool {
		key, value, found = k, v, true
		return false
	})
	return key, value, found
}

// Count returns how many keys begin with prefix. It finds both ends by binary search, so it takes
// microseconds for millions of keys.
func (s *Store) Count(prefix string) int {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return countKeys(s, prefix)
}

// countKeys is like Store.Count, for a caller that holds the lock.
func countKeys(s *Store, prefix string) int {
	m := &s.st.KV.Map
	head := func(i int) string {
		key, _, _ := m.GetAt(i)
		return key[:min(len(key), len(prefix))]
	}
	first := sort.Search(m.Len(), func(i int) bool { return head(i) >= prefix })
	return sort.Search(m.Len()-first, func(i int) bool { return head(first+i) > prefix })
}
