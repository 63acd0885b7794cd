package logstore

import "github.com/polylog-broker/polylog/logstore/internal/machine"

// MarkTransient says that the shard will be dropped after a restart, before anybody reads it. A
// power loss can then harm none of its readers, so they all see its records before those are
// synced, and a Relaxed transaction that only appends to such shards is Lazy. The mark is kept in
// memory. It means nothing in a cluster, whose nodes do not sync for readers.
func (s *Store) MarkTransient(sh Shard) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.follower != nil || s.st.Shards.Get(sh) == nil {
		return
	}
	if s.lazy.transient == nil {
		s.lazy.transient = map[Shard]bool{}
	}
	s.lazy.transient[sh] = true
}

// durabilityOf returns how soon a transaction must be synced. The store's lock is held.
func (s *Store) durabilityOf(t *Txn) Durability {
	if t.Wait != Relaxed {
		return t.Wait
	}
	for i := range t.Do {
		if op := t.change(i); op.Kind != machine.OpAppend || !s.lazy.transient[op.Shard] {
			return Relaxed
		}
	}
	return Lazy
}
