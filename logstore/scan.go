package logstore

// shortScan is the most entries that Scan copies instead of taking a snapshot. A snapshot slows
// later writes, because the tree is copy-on-write.
const shortScan = 16

// Scan calls f for each key that begins with prefix, in the order of the keys, until f returns
// false. It sees the map as it is when Scan is called, whatever f does. Values must not be changed.
func (s *Store) Scan(prefix string, f func(key string, value []byte) bool) {
	var keys [shortScan + 1]string
	var values [shortScan + 1][]byte
	n := 0
	s.mu.RLock()
	s.st.KV.Scan(prefix, func(key string, value []byte) bool {
		keys[n], values[n] = key, value
		n++
		return n <= shortScan
	})
	s.mu.RUnlock()
	if n > shortScan {
		s.mu.Lock() // copying the tree marks its nodes as shared
		view := s.st.KV.Snapshot()
		s.mu.Unlock()
		view.Scan(prefix, f)
		return
	}
	for i := range n {
		if !f(keys[i], values[i]) {
			return
		}
	}
}
