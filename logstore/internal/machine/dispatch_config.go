package machine

import (
	"bytes"
	"encoding/binary"
)

// These are the key prefixes for dispatch (assign.go). Writing such a key does not itself trigger
// dispatch. Each prefix is followed by the shard's number, encoded as in ShardValue.
const (
	dispatchPrefix = "deal/"

	DispatchConfigPrefix = "deal/d/" // a DispatchConfig
	TurnPrefix           = "deal/t/" // the name of the registration that was served last
	RegistrationPrefix   = "deal/s/" // per consumer: total offsets assigned
	RequestPrefix        = "deal/r/" // per consumer: credit limit and assigned claim template
)

// DispatchKey builds a dispatch key from a prefix, a shard and an optional consumer name.
func DispatchKey(prefix string, sh Shard, name string) string {
	var capacity [96]byte
	return string(append(binary.BigEndian.AppendUint64(append(capacity[:0], prefix...), uint64(sh)), name...))
}

// DispatchConfig configures dispatch by the log for one shard. It corresponds to the checkout state
// of a RabbitMQ quorum queue: it names the cursor to advance and the shard that records the
// assignments.
type DispatchConfig struct {
	// Cursor is the key that holds the next offset to dispatch. Its value is the byte 1, followed
	// by a big-endian int64. A missing key means offset 0.
	Cursor     string
	Receipts   Shard  // receives a record for each dispatched offset range
	ReceiptKey []byte // record key of the assigned claims
	// While lists KeyIs or KeyAbsent conditions that must hold for dispatch to occur.
	While []Condition
	// Unless lists key prefixes. Dispatch is suspended while any key has one of them.
	Unless []string
}

const (
	// dispatchConfigVersion and requestVersion are the first byte of an encoded dispatch config and
	// request.
	dispatchConfigVersion, requestVersion = 1, 1
	// A DispatchConfig that exceeds these limits never dispatches, which bounds a transaction's work.
	dispatchConfigBytesMax, guardsMax = 32 << 10, 16
)

// A guard is the encoded form of one element of DispatchConfig.While or DispatchConfig.Unless.
const (
	guardKeyIs     = byte(CondKeyIs)
	guardKeyAbsent = byte(CondKeyAbsent)
	guardNoPrefix  = 5 // distinct from every ConditionKind
)

func appendField[T string | []byte](b []byte, field T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(field))), field...)
}

func DispatchConfigValue(d *DispatchConfig) []byte {
	b := binary.BigEndian.AppendUint64([]byte{dispatchConfigVersion}, uint64(d.Receipts))
	b = appendField(appendField(b, d.Cursor), d.ReceiptKey)
	for i := range d.While {
		c := &d.While[i].clause
		b = appendField(appendField(append(b, byte(c.Kind)), c.Key), c.Value)
	}
	for _, prefix := range d.Unless {
		b = appendField(appendField(append(b, guardNoPrefix), prefix), "")
	}
	return b
}

func (d *DispatchConfig) Size() int { return len(DispatchConfigValue(d)) }

// MarkVersion is the first byte of a marker stored under a DispatchConfig's key. A marker disables
// dispatch.
const MarkVersion = "\x00"

func cutFields(b []byte) (fields [2][]byte, rest []byte, ok bool) {
	for i := range fields {
		n, k := binary.Uvarint(b)
		if k <= 0 || n > uint64(len(b)-k) {
			return fields, nil, false
		}
		fields[i], b = b[k:k+int(n)], b[k+int(n):]
	}
	return fields, b, true
}

// OpenDispatchConfig decodes a shard's DispatchConfig, except for While and Unless, and reports
// whether those conditions allow dispatch. isOpen is false for a missing or malformed
// DispatchConfig.
func (st *State) OpenDispatchConfig(sh Shard) (d DispatchConfig, isOpen bool) {
	value, _ := st.KV.Get(DispatchKey(DispatchConfigPrefix, sh, ""))
	d, isOpen = st.checkDispatchConfig(value, func(string) {})
	return d, isOpen && st.hasShards(sh, d.Receipts)
}

func (st *State) hasShards(a, b Shard) bool {
	return st.Shards.Get(a) != nil && st.Shards.Get(b) != nil
}

// checkDispatchConfig decodes a DispatchConfig and evaluates its guards. It passes their keys to
// noteGuard.
func (st *State) checkDispatchConfig(b []byte, noteGuard func(key string)) (d DispatchConfig, isOpen bool) {
	if len(b) < 9 || len(b) > dispatchConfigBytesMax || b[0] != dispatchConfigVersion {
		return d, false
	}
	d.Receipts = Shard(binary.BigEndian.Uint64(b[1:]))
	head, b, isOpen := cutFields(b[9:])
	d.Cursor, d.ReceiptKey = string(head[0]), head[1]
	if !isCursorKey(d.Cursor) {
		return d, false
	}
	for n := 0; isOpen && len(b) > 0; n++ {
		kind := b[0]
		var guard [2][]byte
		if guard, b, isOpen = cutFields(b[1:]); isOpen {
			key := string(guard[0])
			noteGuard(key)
			isOpen = n < guardsMax && st.holds(kind, key, guard[1])
		}
	}
	return d, isOpen
}

func (st *State) holds(guard byte, key string, value []byte) bool {
	if guard == guardNoPrefix {
		return !st.HasKeys(key)
	}
	v, has := st.KV.Get(key)
	return guard == guardKeyAbsent && !has || guard == guardKeyIs && has && bytes.Equal(v, value)
}

func RequestValue(limit int64, template []byte) []byte {
	return append(append([]byte{requestVersion}, Count(limit)...), template...)
}

func parseRequest(v []byte) (limit int64, template []byte, ok bool) {
	if len(v) < 9 || v[0] != requestVersion {
		return 0, nil, false
	}
	limit, ok = ParseCount(v[1:])
	return limit, v[9:], ok
}

// Count encodes a consumer's count of assigned offsets.
func Count(n int64) []byte { return binary.BigEndian.AppendUint64(nil, uint64(n)) }

// ParseCount reads the Count at the beginning of a value.
func ParseCount(v []byte) (n int64, ok bool) {
	if len(v) < 8 || v[0] >= 0x80 {
		return 0, false
	}
	return int64(binary.BigEndian.Uint64(v)), true
}
