package logstore

// NextLive returns the lowest offset at or above from that is not deleted. If the shard has no such
// readable record, it returns the shard's readable end, or from if that is higher.
func (s *Store) NextLive(sh Shard, from int64) (int64, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	p := s.st.Shards.Get(sh)
	if p == nil {
		return 0, &UnknownShardError{Shard: sh}
	}
	end := s.visibleNext(sh, p)
	if from >= end {
		return from, nil
	}
	return min(p.Deleted.NextAbsent(max(from, p.First)), end), nil
}
