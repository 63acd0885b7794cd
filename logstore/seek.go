package logstore

// Seek returns the first key that is not less than from, and its value, which must not be changed.
// Unlike Scan it takes no snapshot, so it is cheap enough to call for each message.
func (s *Store) Seek(from string) (key string, value []byte, found bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	s.st.kv.m.Ascend(from, func(k string, v []byte) bool {
		key, value, found = k, v, true
		return false
	})
	return key, value, found
}
