package logstore

import (
	"strings"

	"github.com/polylog-broker/polylog/logstore/internal/machine"
)

// ObjectTotals are sums over entries of the manifest.
type ObjectTotals struct {
	Live, Dead int
	Size       int64 // total size of the live objects
	LiveBytes  int64 // size of the live records, prorated for partly deleted objects
}

// CountObjects adds up the shard's entries of the manifest.
func (s *Store) CountObjects(sh Shard) ObjectTotals {
	return s.countObjects(machine.ObjectPrefix + machine.BigEndian(uint64(sh)))
}

// CountAllObjects adds up the whole manifest. It does not block commits, so the totals are not a
// consistent snapshot.
func (s *Store) CountAllObjects() ObjectTotals { return s.countObjects(machine.ObjectPrefix) }

func (s *Store) countObjects(prefix string) (t ObjectTotals) {
	for from := prefix; from != ""; {
		s.mu.RLock()
		from = s.st.countSomeObjects(&t, prefix, from)
		s.mu.RUnlock()
	}
	return t
}

// countSomeObjects adds at most objectsAtOnce manifest entries to t. It returns the key to resume
// from, or "".
func (st *state) countSomeObjects(t *ObjectTotals, prefix, from string) (next string) {
	n := 0
	st.KV.Map.Ascend(from, func(key string, value []byte) bool {
		if !strings.HasPrefix(key, prefix) {
			return false
		}
		if n++; n > objectsAtOnce {
			next = key
			return false
		}
		o, ok := parseObject(key, value)
		if !ok {
			return true
		}
		if bytes := st.liveBytesOf(&o); bytes > 0 {
			t.Live, t.Size, t.LiveBytes = t.Live+1, t.Size+o.Size, t.LiveBytes+bytes
		} else {
			t.Dead++
		}
		return true
	})
	return next
}
