package machine

import (
	"strings"

	"github.com/tidwall/btree"
)

// KV is the ordered key-value map: a copy-on-write B-tree. Values are never changed in place, so
// they may be handed out.
type KV struct {
	Map   btree.Map[string, []byte]
	Bytes int64 // total size of keys and values

	changes *keyGroups // nil until a dispatch config is cached
}

func (k *KV) Get(key string) ([]byte, bool) { return k.Map.Get(key) }

// Put takes ownership of value, and stores it without copying.
func (k *KV) Put(key string, value []byte) {
	k.changes.note(key)
	old, had := k.Map.Set(key, value)
	if had {
		k.Bytes += int64(len(value) - len(old))
	} else {
		k.Bytes += int64(len(key) + len(value))
	}
}

func (k *KV) remove(key string) bool {
	old, had := k.Map.Delete(key)
	if had {
		k.changes.note(key)
		k.Bytes -= int64(len(key) + len(old))
	}
	return had
}

// Scan calls f for the keys with the prefix, in order, until it returns false.
func (k *KV) Scan(prefix string, f func(key string, value []byte) bool) {
	k.Map.Ascend(prefix, func(key string, value []byte) bool {
		return strings.HasPrefix(key, prefix) && f(key, value)
	})
}

// Snapshot returns a copy in constant time.
func (k *KV) Snapshot() KV { return KV{Map: *k.Map.Copy(), Bytes: k.Bytes} }
