package logstore

import (
	"context"
	"encoding/binary"

	"github.com/polylog-broker/polylog/logstore/internal/machine"
)

// PackMark says that a shard has remote references for the packs of one folder.
type PackMark struct {
	Shard  Shard
	Folder string // pack name prefix, including the last slash
	Range         // from the first remote reference to the end of the last
	// Dead means that all records of the range are deleted or in objects.
	Dead bool
}

func (m *PackMark) key() string { return machine.MarkKey(m.Shard, m.Folder) }

func (m *PackMark) value() []byte { return machine.MarkValue(m.Range) }

// packMarks returns the marks whose keys begin with the prefix. It does not set Dead.
func (st *state) packMarks(prefix string) (marks []PackMark) {
	st.KV.Scan(prefix, func(key string, value []byte) bool {
		if rest := key[len(machine.PackMarkPrefix):]; len(rest) >= 8 && len(value) == 16 {
			sh := Shard(binary.BigEndian.Uint64([]byte(rest[:8])))
			marks = append(marks, PackMark{Shard: sh, Folder: rest[8:], Range: Range{From: parseLocalStart(value[:8]), To: parseLocalStart(value[8:])}})
		}
		return true
	})
	return marks
}

// unmergedIn counts the live offsets in a mark's range that are not merged into an object yet. It
// ignores the stored local start offset, because a repair may have lost an object below it.
func (st *state) unmergedIn(m PackMark) (n int64) {
	st.outsideObjects(m.Shard, m.Range, func(r Range) { n += st.LiveIn(m.Shard, r) })
	return n
}

// PackMarks returns a consistent snapshot of all marks, sorted by shard. A mark outlasts its
// records and its shard, until ForgetPackMarks removes it.
func (s *Store) PackMarks() []PackMark {
	s.mu.RLock()
	has := s.st.HasKeys(machine.PackMarkPrefix)
	s.mu.RUnlock()
	if !has {
		return nil
	}
	st := s.Moment().st
	marks := st.packMarks(machine.PackMarkPrefix)
	for i, m := range marks {
		marks[i].Dead = st.LiveIn(m.Shard, Range{From: max(m.From, st.localStart(m.Shard)), To: m.To}) == 0
	}
	return marks
}

// ForgetPackMarks removes the given marks that no live record needs. The errors are those of
// Commit, with a *ConflictError if a remote reference was added to a mark concurrently.
func (s *Store) ForgetPackMarks(ctx context.Context, marks []PackMark) error {
	st, t := s.Moment().st, Txn{FreesSpace: true}
	for _, m := range marks {
		if st.unmergedIn(m) == 0 {
			t.If, t.Do = append(t.If, KeyIs(m.key(), m.value())), append(t.Do, Remove(m.key()))
		}
	}
	_, err := s.Commit(ctx, t)
	return err
}

// LocalFrom returns the offset from which no record of the shard is in the bucket, or 0. Unlike
// Floor it counts packs, so some records below it may be local too.
func (s *Store) LocalFrom(sh Shard) int64 { return s.markedRange(sh).To }

// markedRange returns the offset range above the local start offset that contains the shard's
// remote references. If there are none, it returns an empty range at the local start offset.
func (s *Store) markedRange(sh Shard) Range {
	s.mu.RLock()
	defer s.mu.RUnlock()
	localStart := s.st.localStart(sh)
	r := Range{From: localStart, To: localStart}
	if !s.st.Marked {
		return r
	}
	for i, m := range s.st.packMarks(machine.PackMarkPrefix + machine.BigEndian(uint64(sh))) {
		if i == 0 || m.From < r.From {
			r.From = max(m.From, localStart)
		}
		r.To = max(r.To, m.To)
	}
	return r
}
