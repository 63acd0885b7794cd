package logstore

import (
	"io"

	"github.com/polylog-broker/polylog/logstore/segment"
)

// NextLive returns the lowest offset at or above from that is not deleted. If the shard has no such
// readable record, it returns the shard's readable end, or from if that is higher.
func (s *Store) NextLive(sh Shard, from int64) (int64, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	p := s.st.Shards.Get(sh)
	if p == nil {
		return 0, &UnknownShardError{Shard: sh}
	}
	end := s.readableNext(sh, p, false)
	if from >= end {
		return from, nil
	}
	return min(p.Deleted.NextAbsent(max(from, p.First)), end), nil
}

// NextStored is NextLive for a reader that uses ReadWithDeleted: it also stops at a deleted batch
// that is still on the local disk. It reads indexes only, and may fail while the cleaner replaces
// a segment.
func (s *Store) NextStored(sh Shard, from int64) (int64, error) {
	next, err := s.NextLive(sh, from)
	if err != nil || next == from {
		return next, err
	}
	stopAt := func(l segment.Loc) { next = min(next, max(l.Base, from)) }
	stopAtChain := func(id uint32, c segment.Chain) {
		if m := s.segs.memory(id); m != nil && c.First != 0 {
			stopAt(m.index.Loc(c.First))
		}
	}
	s.mu.RLock()
	sealed := s.segs.sealed
	if p := s.st.Shards.Get(sh); p != nil {
		stopAtChain(p.Local.PrevSeg, p.Local.PrevChain)
		stopAtChain(p.Local.Seg, p.Local.Chain)
	}
	s.mu.RUnlock()

	var buf Buffer
	i, err := s.findSealed(sealed, sh, from, &buf)
	if err != nil {
		return 0, err
	}
	for _, g := range sealed[max(i, 0):] {
		if !g.index.Has(uint64(sh)) {
			continue
		}
		if err := g.index.Seek(&buf.cursor, cachedReader{s.files, g.name}, uint64(sh), from); err != nil {
			return 0, g.corrupt(err)
		}
		if l, err := buf.cursor.Next(); err == nil && l.Shard == uint64(sh) {
			stopAt(l)
			break
		} else if err != nil && err != io.EOF {
			return 0, g.corrupt(err)
		}
	}
	return next, nil
}
