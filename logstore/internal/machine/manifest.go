package machine

import (
	"encoding/binary"
	"strings"

	"github.com/polylog-broker/polylog/logstore/record"
)

// ManifestPrefix is the key prefix of the manifest, which lists the records in the bucket. Only the
// store writes these keys. They are replicated, hashed and checkpointed like any others.
const ManifestPrefix = "manifest/"

// ObjectPrefix is followed by an object's shard and end offset, so one seek finds the object for
// any offset.
const ObjectPrefix = ManifestPrefix + "o/"

// BigEndian encodes n for use in a key, so that keys sort numerically.
func BigEndian(n uint64) string { return string(binary.BigEndian.AppendUint64(nil, n)) }

// Put stores value without copying it. For manifest keys, it also updates Uploads or Marked.
func (st *State) Put(key string, value []byte) {
	st.KV.Put(key, value)
	if strings.HasPrefix(key, ObjectPrefix) {
		st.Uploads++
	} else if strings.HasPrefix(key, PackMarkPrefix) {
		st.Marked = true
	}
}

// PackMarkPrefix is followed by a shard and a pack folder to form a PackMark's key. Applying a
// remote reference sets the key, so no remote reference can lack one. Packs and remote references
// have no keys of their own, since there are too many.
const PackMarkPrefix = ManifestPrefix + "p/"

// MarkKey is the key of the shard's mark for a folder of packs.
func MarkKey(sh Shard, folder string) string { return PackMarkPrefix + BigEndian(uint64(sh)) + folder }

func MarkValue(r Range) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(r.From)), uint64(r.To))
}

// markRemoteRef extends the mark for a remote reference that is appended at an offset.
func (st *State) markRemoteRef(sh Shard, base int64, remoteRef record.Batch) {
	pack := remoteRef.Ref().Pack
	key := MarkKey(sh, pack[:strings.LastIndexByte(pack, '/')+1])
	marked := Range{base, base + int64(remoteRef.LastOffsetDelta()) + 1}
	if value, _ := st.KV.Get(key); len(value) == 16 {
		marked.From = int64(binary.BigEndian.Uint64(value))
	}
	st.Put(key, MarkValue(marked))
}
