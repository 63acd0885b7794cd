package machine

import (
	"bytes"
	"math"
)

// Outcome holds the results of applying a transaction, other than the state change. It is reused
// across transactions.
type Outcome struct {
	Bases  []int64 // base offset of each append
	Shards []Shard // number of each new shard
	Freed  []FreedRange
	// Unlisted counts the deleted offsets that did not fit into Freed.
	Unlisted int64
}

// maxFreed bounds Outcome.Freed, so that trimming or dropping a shard with millions of live runs
// does not hold up other transactions.
const maxFreed = 1 << 14

func (o *Outcome) Reset() {
	o.Bases, o.Shards, o.Freed = o.Bases[:0], o.Shards[:0], o.Freed[:0]
	o.Unlisted = 0
}

// free records that the shard's live offsets in from <= o < to are about to be deleted.
func (o *Outcome) free(id Shard, sh *ShardState, from, to int64) {
	sh.Deleted.absentWhile(from, to, func(r Range) bool {
		if len(o.Freed) == maxFreed {
			o.Unlisted += to - r.From - sh.Deleted.count(r.From, to)
			return false
		}
		o.Freed = append(o.Freed, FreedRange{id, r})
		return true
	})
}

type FreedRange struct {
	Shard Shard
	Range
}

// Check evaluates a validated transaction's conditions and operations without changing the state.
// If it returns nil, Apply cannot fail.
func (st *State) Check(conditions []Condition, ops []Op) error {
	for i := range conditions {
		c := &conditions[i].clause
		ok := false
		switch c.Kind {
		case CondKeyIs:
			v, has := st.KV.Get(c.Key)
			ok = has && bytes.Equal(v, c.Value)
		case CondKeyAbsent:
			_, has := st.KV.Get(c.Key)
			ok = !has
		case CondLive:
			sh := st.Shards.Get(c.Shard)
			ok = sh != nil && sh.IsLive(c.Offset)
		case CondNext:
			sh := st.Shards.Get(c.Shard)
			ok = sh != nil && sh.Next == c.Offset
		}
		if !ok {
			return &ConflictError{Condition: i, What: c.Condition().String()}
		}
	}
	var changed keyChanges
	for i := range ops {
		o := &ops[i].change
		switch o.Kind {
		case OpPut, OpRemove:
			changed.note(o)
			continue
		case OpCreateShard:
			if changed.taken(st, ops[:i], o.Key) {
				return &ConflictError{Condition: -1, What: Clause{Kind: CondKeyAbsent, Key: o.Key}.Condition().String()}
			}
			continue
		}
		sh := st.Shards.Get(o.Shard)
		if sh == nil {
			return &UnknownShardError{o.Shard}
		}
		switch o.Kind {
		case OpAppend:
			// Offset 2^62 is unreachable in practice. Rejecting it prevents any overflow in the sums below.
			if sh.Next > math.MaxInt64/2 {
				return &OffsetRangeError{o.Shard, sh.Next, sh.First, sh.Next}
			}
		case OpDelete:
			for _, r := range o.Ranges {
				if r.To > sh.Next {
					return &OffsetRangeError{o.Shard, r.To - 1, sh.First, sh.Next}
				}
			}
		case OpTrimBefore:
			if o.Offset > sh.Next {
				return &OffsetRangeError{o.Shard, o.Offset, sh.First, sh.Next}
			}
		}
	}
	return nil
}

// keyChanges tracks which keys a transaction has set or removed so far. It is only needed to check
// that a new shard's key is free, so it is nil until the first shard is created.
type keyChanges map[string]bool

func (c keyChanges) note(o *Change) {
	if c == nil {
		return
	}
	switch o.Kind {
	case OpPut, OpCreateShard:
		c[o.Key] = true
	case OpRemove:
		c[o.Key] = false
	}
}

// taken reports whether a new shard's key is already set, in the state or by an earlier operation.
// It then marks the key as set.
func (c *keyChanges) taken(st *State, before []Op, key string) bool {
	if *c == nil {
		*c = keyChanges{}
		for i := range before {
			c.note(&before[i].change)
		}
	}
	has, changed := (*c)[key]
	if !changed {
		_, has = st.KV.Get(key)
	}
	(*c)[key] = true
	return has
}

// Apply executes a transaction that has passed Check.
func (st *State) Apply(ops []Op, out *Outcome) {
	for i := range ops {
		o := &ops[i].change
		switch o.Kind {
		case OpAppend:
			sh := st.Shards.Own(o.Shard)
			out.Bases = append(out.Bases, sh.Next)
			sh.Digest = chainDigest(sh.Digest, sh.Next, o.Batch)
			if o.Batch.IsRemoteRef() {
				st.markRemoteRef(o.Shard, sh.Next, o.Batch)
			}
			sh.Next += int64(o.Batch.LastOffsetDelta()) + 1
		case OpDelete:
			st.Delete(o.Shard, o.Ranges, out)
		case OpTrimBefore:
			st.trim(o.Shard, o.Offset, out)
		case OpPut:
			st.Put(o.Key, append(make([]byte, 0, len(o.Value)), o.Value...))
		case OpRemove:
			st.KV.remove(o.Key)
		case OpCreateShard:
			id := st.NextShard
			st.CreateShard(id, o.Key)
			out.Shards = append(out.Shards, id)
		case OpDropShard:
			st.drop(o.Shard, out)
		}
	}
}

func (st *State) CreateShard(id Shard, key string) {
	st.NextShard = id + 1
	st.Shards.Add(id, ShardState{})
	st.KV.Put(key, ShardValue(id))
}

// Delete marks the ranges as deleted, and advances the shard's first offset past any deleted
// prefix.
func (st *State) Delete(id Shard, ranges []Range, out *Outcome) {
	sh := st.Shards.Own(id)
	for _, r := range ranges {
		from := max(r.From, sh.First)
		if from >= r.To {
			continue
		}
		out.free(id, sh, from, r.To)
		if from > sh.First {
			st.ownDeleted(sh).Add(Range{from, r.To})
			continue
		}
		st.raiseFirst(sh, r.To)
	}
}

func (st *State) trim(id Shard, offset int64, out *Outcome) {
	sh := st.Shards.Own(id)
	if offset <= sh.First {
		return
	}
	out.free(id, sh, sh.First, offset)
	st.raiseFirst(sh, offset)
}

// raiseFirst advances the shard's first offset to the given offset and past any deleted offsets
// that follow. It then drops the lower offsets from the deleted set.
func (st *State) raiseFirst(sh *ShardState, to int64) {
	sh.First = sh.Deleted.NextAbsent(to)
	if sh.Deleted == nil {
		return
	}
	set := st.ownDeleted(sh)
	set.removeBelow(sh.First)
	if set.size() == 0 {
		sh.Deleted = nil
	}
}

func (st *State) drop(id Shard, out *Outcome) {
	sh := st.Shards.Get(id)
	out.free(id, sh, sh.First, sh.Next)
	st.Shards.remove(id)
	delete(st.dispatchConfigs, id)
}
