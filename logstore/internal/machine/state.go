package machine

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"

	"github.com/polylog-broker/polylog/logstore/record"
)

// State is the result of all applied transactions: the shards' bounds and deletions, and the
// key-value map. It is a plain deterministic value without clock, disk or goroutine: the same
// transactions make the same state on every node. The store guards it with its lock.
type State struct {
	Seq       uint64 // the last transaction applied
	NextShard Shard  // the next shard number to assign; never 0
	Shards    shardTable
	KV        KV
	epochs    uint64 // snapshot count, which is the current copy-on-write epoch
	// Uploads counts the objects that have entered the manifest since this process began to read the
	// log. It is not hashed. While it is 0, nothing has to look for remote records.
	Uploads uint64
	// Marked is set once this process has seen a PackMark. It is not hashed.
	Marked bool

	dispatchConfigs map[Shard]*cachedDispatchConfig // not hashed, and not part of a snapshot
}

func NewState() State {
	return State{NextShard: 1}
}

// Snapshot returns the current state. Its cost does not depend on the state's size, except for one
// pointer per 65,536 shards.
func (st *State) Snapshot() State {
	st.epochs++
	return State{
		Seq: st.Seq, NextShard: st.NextShard, KV: st.KV.Snapshot(),
		Shards: st.Shards.snapshot(st.epochs), epochs: st.epochs, Uploads: st.Uploads, Marked: st.Marked,
	}
}

// ownDeleted returns the shard's set of deleted offsets for writing, cloning it if a snapshot
// shares it.
func (st *State) ownDeleted(sh *ShardState) *OffsetSet {
	switch {
	case sh.Deleted == nil:
		sh.Deleted = newOffsetSet(st.epochs)
	case sh.Deleted.epoch != st.epochs:
		sh.Deleted = sh.Deleted.clone(st.epochs)
	}
	return sh.Deleted
}

// Hash returns a digest of the replicated state. Equal states have equal hashes, regardless of
// their history.
func (st *State) Hash() uint64 {
	h := xxhash.New()
	buf := make([]byte, 0, 256)
	num := func(v uint64) { buf = binary.LittleEndian.AppendUint64(buf, v) }
	flush := func() {
		h.Write(buf) // cannot fail
		buf = buf[:0]
	}
	num(uint64(st.NextShard))
	st.Shards.All(func(id Shard, sh *ShardState) bool {
		num(uint64(id))
		num(uint64(sh.First))
		num(uint64(sh.Next))
		num(sh.Digest)
		// Hash the ranges, because equal sets may have different representations.
		sh.Deleted.Absent(sh.First, sh.Next, func(r Range) {
			num(uint64(r.From))
			num(uint64(r.To))
			if len(buf) >= cap(buf)/2 {
				flush()
			}
		})
		flush()
		return true
	})
	num(uint64(st.KV.Map.Len()))
	st.KV.Map.Scan(func(k string, v []byte) bool {
		num(uint64(len(k)))
		buf = append(buf, k...)
		num(uint64(len(v)))
		buf = append(buf, v...)
		flush()
		return true
	})
	flush()
	return h.Sum64()
}

// ShardValue is the value that CreateShard puts under its key: the shard's number, 8 bytes,
// big-endian.
func ShardValue(sh Shard) []byte { return binary.BigEndian.AppendUint64(nil, uint64(sh)) }

// chainDigest is the digest of a shard after the batch is appended at offset base.
func chainDigest(digest uint64, base int64, b record.Batch) uint64 {
	const prime = 0x9E3779B97F4A7C15
	digest = (digest ^ uint64(base)) * prime
	digest ^= digest >> 29
	digest = (digest ^ uint64(b.CRC()) ^ uint64(b.Len())<<32) * prime
	return digest ^ digest>>32
}

func (st *State) HasKeys(prefix string) (has bool) {
	st.KV.Scan(prefix, func(string, []byte) bool {
		has = true
		return false
	})
	return has
}

// LiveIn counts the live offsets of a range. A dropped shard has none.
func (st *State) LiveIn(id Shard, r Range) int64 {
	sh := st.Shards.Get(id)
	if sh == nil {
		return 0
	}
	from, to := max(r.From, sh.First), min(r.To, sh.Next)
	if from >= to {
		return 0
	}
	return to - from - sh.Deleted.count(from, to)
}
