package logstore

import (
	"context"
	"encoding/binary"
	"strings"

	"github.com/polylog-broker/polylog/logstore/record"
)

// packMarkPrefix, a shard and a folder of packs are the key of a PackMark. Applying a stub sets the
// key, so no stub can lack one. Packs and stubs have no keys of their own, since there are too
// many.
const packMarkPrefix = ManifestPrefix + "p/"

// PackMark says that a shard has stubs for the packs of one folder.
type PackMark struct {
	Shard  Shard
	Folder string // the packs' names up to their last slash, with it
	Range         // from the first of those stubs to the end of the last
	// Dead says that all records of the range are deleted or in objects.
	Dead bool
}

func (m *PackMark) key() string { return packMarkPrefix + bigEndian(uint64(m.Shard)) + m.Folder }

func (m *PackMark) value() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(m.From)), uint64(m.To))
}

// markStub extends the mark for a stub that is appended at an offset.
func (st *state) markStub(sh Shard, base int64, stub record.Batch) {
	pack := stub.Ref().Pack
	m := PackMark{Shard: sh, Folder: pack[:strings.LastIndexByte(pack, '/')+1]}
	m.Range = Range{base, base + int64(stub.LastOffsetDelta()) + 1}
	key := m.key()
	if value, _ := st.kv.get(key); len(value) == 16 {
		m.From = parseFloor(value[:8])
	}
	st.put(key, m.value())
}

// packMarks returns the marks whose keys begin with the prefix, without Dead.
func (st *state) packMarks(prefix string) (marks []PackMark) {
	st.kv.scan(prefix, func(key string, value []byte) bool {
		if rest := key[len(packMarkPrefix):]; len(rest) >= 8 && len(value) == 16 {
			sh := Shard(binary.BigEndian.Uint64([]byte(rest[:8])))
			marks = append(marks, PackMark{Shard: sh, Folder: rest[8:], Range: Range{parseFloor(value[:8]), parseFloor(value[8:])}})
		}
		return true
	})
	return marks
}

// unmergedIn counts the live offsets of a mark that no object has. It does not trust the floor's
// key, because a repair may have lost an object below it.
func (st *state) unmergedIn(m PackMark) (n int64) {
	st.outsideObjects(m.Shard, m.Range, func(r Range) { n += st.liveIn(m.Shard, r) })
	return n
}

// PackMarks returns all marks as they are at one moment, by shard. A mark outlasts its records and
// its shard, until ForgetPackMarks removes it.
func (s *Store) PackMarks() []PackMark {
	s.mu.RLock()
	has := s.st.hasKeys(packMarkPrefix)
	s.mu.RUnlock()
	if !has {
		return nil
	}
	st := s.Moment().st
	marks := st.packMarks(packMarkPrefix)
	for i, m := range marks {
		marks[i].Dead = st.liveIn(m.Shard, Range{max(m.From, st.floor(m.Shard)), m.To}) == 0
	}
	return marks
}

// ForgetPackMarks removes those of the marks that no live record needs. The errors are those of
// Commit, with a *ConflictError if a mark has got another stub.
func (s *Store) ForgetPackMarks(ctx context.Context, marks []PackMark) error {
	st, t := s.Moment().st, Txn{MakesRoom: true}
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

// markedRange returns the offsets above the floor among which the shard has stubs. Without any, the
// range begins and ends at the floor.
func (s *Store) markedRange(sh Shard) Range {
	s.mu.RLock()
	defer s.mu.RUnlock()
	floor := s.st.floor(sh)
	r := Range{floor, floor}
	if !s.st.marked {
		return r
	}
	for i, m := range s.st.packMarks(packMarkPrefix + bigEndian(uint64(sh))) {
		if i == 0 || m.From < r.From {
			r.From = max(m.From, floor)
		}
		r.To = max(r.To, m.To)
	}
	return r
}
