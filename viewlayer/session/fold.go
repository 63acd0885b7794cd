package session

import (
	"strings"

	"github.com/polylog-broker/polylog/logstore"
)

// A key uses over 100 bytes of the store's memory, several times the size of a subscription. An
// offline session's small keys are therefore packed (folded) into its header, and unpacked when a
// client connects.

// foldedMax limits the bytes folded into a header, because transactions repeat the header as their
// condition.
const foldedMax = 1 << 10

// foldedKey is one key of an offline session, packed into the session's header to save memory.
type foldedKey struct{ part, value string }

func (k *foldedKey) fields(c *codec) {
	text(c, &k.part)
	text(c, &k.value)
}

// fold copies the keys that only the session's owner reads into h, as many as fit, and returns the
// operations that remove them.
func (v *View) fold(id sessionID, h *header) (ops []logstore.Op) {
	if len(h.folded) > 0 {
		return nil
	}
	capacity := foldedMax
	for part, value := range v.under(id.key("")) {
		if part != progressPart && part != incomingPart && part != identityPart && part != renewedPart && !strings.HasPrefix(part, filterPart) {
			continue
		}
		if capacity -= len(part) + len(value); capacity < 0 {
			break
		}
		h.folded = append(h.folded, foldedKey{part, string(value)})
		ops = append(ops, logstore.Remove(id.key(part)))
	}
	return ops
}

// unfold returns the operations that restore the folded keys.
func (s *stored) unfold() (ops []logstore.Op) {
	for _, k := range s.folded {
		ops = append(ops, logstore.Put(s.id.key(k.part), []byte(k.value)))
	}
	return ops
}

// parts returns the names of all keys of a session, folded or not.
func (v *View) parts(s *stored) (parts []string) {
	for _, k := range s.folded {
		parts = append(parts, k.part)
	}
	for part := range v.under(s.id.key("")) {
		parts = append(parts, part)
	}
	return parts
}

// part returns the value of a session's key, folded or not, or nil.
func (v *View) part(id sessionID, part string) []byte {
	if raw, ok := v.store.Get(id.key(part)); ok {
		return raw
	}
	if s, _ := v.stored(id); s != nil {
		for _, k := range s.folded {
			if k.part == part {
				return []byte(k.value)
			}
		}
	}
	raw, _ := v.store.Get(id.key(part)) // a client may have connected meanwhile
	return raw
}
