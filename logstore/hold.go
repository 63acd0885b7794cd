package logstore

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/polylog-broker/polylog/logstore/internal/machine"
)

// Hold tells readers not to read a writer's records in a shard yet, starting at offset From. Holds
// are advisory and kept only in memory. They are for writers that make records visible by changing
// a key: the hold hides the records until that change is durable.
type Hold struct {
	Shard  Shard
	Writer int64
	From   int64
}

type holds struct {
	count   atomic.Int64 // lets Holds skip the lock if 0
	mu      sync.RWMutex
	byShard map[Shard][]Hold // the slices are never changed in place
}

// Hold registers the holds until release is called, which also wakes the readers of their shards.
func (s *Store) Hold(all []Hold) (release func()) {
	h := &s.holds
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.byShard == nil {
		h.byShard = map[Shard][]Hold{}
	}
	shards := make([]Shard, len(all))
	for i, one := range all {
		shards[i], h.byShard[one.Shard] = one.Shard, append(slices.Clip(h.byShard[one.Shard]), one)
	}
	h.count.Add(int64(len(all)))
	return func() {
		h.remove(all)
		s.lazy.notifyFollowers(shards)
		s.growth.notify(shards)
	}
}

func (h *holds) remove(all []Hold) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, one := range all {
		list := h.byShard[one.Shard]
		i := slices.Index(list, one)
		h.byShard[one.Shard] = slices.Concat(list[:i], list[i+1:])
		if len(list) == 1 {
			delete(h.byShard, one.Shard)
		}
	}
	h.count.Add(-int64(len(all)))
}

// Holds returns the holds of a shard, which must not be changed.
func (s *Store) Holds(sh Shard) []Hold {
	h := &s.holds
	if h.count.Load() == 0 {
		return nil
	}
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.byShard[sh]
}

// Touch wakes the shard's readers on every node as an append would, but changes nothing.
func Touch(sh Shard) Op { return TrimBefore(sh, 0) }

func isTouch(o *machine.Change) bool { return o.Kind == machine.OpTrimBefore && o.Offset == 0 }

// Next returns the offset that the shard's next record will get. Unlike Bounds, it counts the
// records that are not readable yet.
func (s *Store) Next(sh Shard) (int64, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	p := s.st.Shards.Get(sh)
	if p == nil {
		return 0, &UnknownShardError{Shard: sh}
	}
	return p.Next, nil
}
