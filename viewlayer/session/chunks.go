package session

import (
	"bytes"
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
)

// A session or group with many cursors stores them in chunks. Each chunk is one key for a range of
// shard numbers. A message then rewrites only one chunk, however many topics the filter reads.

const chunkShards = 64

// chunk is the number of a range of chunkShards shards.
type chunk int64

func chunkOf(sh logstore.Shard) chunk { return chunk(sh / chunkShards) }

func (c chunk) part() string { return chunkPart + sortable(int64(c)) }

func (v *View) needsChunks(cursors int) bool {
	return cursors > chunkShards
}

// chunkCursors holds the positions of one chunk, and encodes them. It avoids a map, because a full
// save builds one for every chunk.
type chunkCursors struct {
	first   logstore.Shard
	has     [chunkShards]bool
	offsets [chunkShards]int64
}

// fields only encodes. Chunks are decoded as positions.
func (p *chunkCursors) fields(c *codec) {
	ls := make([]location, 0, chunkShards)
	for i, has := range p.has {
		if has {
			ls = append(ls, location{p.first + logstore.Shard(i), p.offsets[i]})
		}
	}
	list(c, &ls, func(c *codec, l *location) { l.fields(c) })
}

type chunkSet map[chunk]*chunkCursors

func (cs chunkSet) set(sh logstore.Shard, offset int64) {
	p := cs[chunkOf(sh)]
	if p == nil {
		p = &chunkCursors{first: sh - sh%chunkShards}
		cs[chunkOf(sh)] = p
	}
	p.has[sh%chunkShards], p.offsets[sh%chunkShards] = true, offset
}

// savedCursor returns a shard's cursor from the chunks under a prefix, or else from the argument
// others.
func (v *View) savedCursor(prefix string, others positions, sh logstore.Shard) (offset int64, saved bool, err error) {
	if raw, ok := v.store.Get(prefix + chunkOf(sh).part()); ok {
		others = nil
		err = decode(raw, &others)
	}
	offset, saved = others[sh]
	return offset, saved, err
}

// saveCursors puts the session's cursors into its progress, or returns the operations that save
// them in chunks. The caller holds s.mu.
func (s *Session) saveCursors(p *progress) (ops []logstore.Op) {
	v, prefix := s.v, s.id.key("")
	inChunks := s.wildcards != nil && v.needsChunks(v.feeds.countOf(s.wildcards))
	whole := !inChunks || s.saveAll || !v.anyUnder(prefix+chunkPart)
	chunks, set := chunkSet{}, p.cursors.set
	if inChunks {
		set = chunks.set
	}
	if s.wildcards != nil && whole {
		for _, f := range v.feeds.feedsOf(s.wildcards) {
			set(f.shard, f.done.Load())
		}
	}
	for sh, c := range s.cursors {
		c.saved = c.position()
		set(sh, c.saved)
	}
	s.saveAll, s.hasChunks = false, s.hasChunks || inChunks
	if whole && s.hasChunks {
		for rest := range v.under(prefix + chunkPart) {
			if chunks[chunk(parseSortable(rest))] == nil {
				ops = append(ops, logstore.Remove(prefix+chunkPart+rest))
			}
		}
	}
	for c, changed := range chunks {
		old, _ := v.store.Get(prefix + c.part())
		var others positions
		if !whole && decode(old, &others) == nil {
			for sh, offset := range others {
				if !changed.has[sh%chunkShards] {
					chunks.set(sh, offset)
				}
			}
		}
		if raw := encode(changed); !bytes.Equal(raw, old) {
			ops = append(ops, logstore.Put(prefix+c.part(), raw))
		}
	}
	return ops
}

// groupCursors is the value of a group's progressPart key.
type groupCursors struct {
	cursors  positions
	inChunks bool
}

func (g *groupCursors) fields(c *codec) {
	g.cursors.fields(c)
	if g.inChunks || c.reading && len(c.b) > 0 {
		flag(c, &g.inChunks)
	}
}

func (v *View) putCursors(id groupID, cursors positions) []logstore.Op {
	if !v.needsChunks(len(cursors)) {
		return []logstore.Op{logstore.Put(id.key(progressPart), encode(&groupCursors{cursors: cursors}))}
	}
	ops := []logstore.Op{logstore.Put(id.key(progressPart), encode(&groupCursors{inChunks: true}))}
	chunks := chunkSet{}
	for sh, offset := range cursors {
		chunks.set(sh, offset)
	}
	for c, part := range chunks {
		ops = append(ops, logstore.Put(id.key(c.part()), encode(part)))
	}
	return ops
}

func (v *View) isDeleted(sh logstore.Shard) bool {
	_, _, err := v.store.Bounds(sh)
	return err != nil
}

// dropDeletedChunks removes the chunks of a group whose shards are all deleted.
func (v *View) dropDeletedChunks(id groupID) error {
	txn := logstore.Txn{Wait: logstore.Relaxed}
	for rest, raw := range v.under(id.key(chunkPart)) {
		var cursors positions
		exists := func(sh logstore.Shard) bool { return !v.isDeleted(sh) }
		if decode(raw, &cursors) != nil || slices.ContainsFunc(slices.Collect(maps.Keys(cursors)), exists) {
			continue
		}
		key := id.key(chunkPart + rest)
		if txn.If, txn.Do = append(txn.If, logstore.KeyIs(key, raw)), append(txn.Do, logstore.Remove(key)); len(txn.Do) == assignMax {
			break
		}
	}
	if len(txn.Do) == 0 {
		return nil
	}
	return unlessConflict(v.commit(txn))
}
