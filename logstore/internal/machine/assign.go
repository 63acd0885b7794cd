package machine

import (
	"encoding/binary"
	"slices"
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/logstore/record"
)

// Dispatch on append distributes the offsets after a shard's cursor among the
// consumers that have credit. The result is a list of ordinary operations in the transaction's own
// entry, so replay does not assign again. Every node must compute the same operations, so this
// file, including its constants, is part of the format
// (docs/internals/log-format.md#dispatch-on-append).

const (
	// DispatchConfigsMax is the most shards that one transaction can dispatch from.
	DispatchConfigsMax = 64
	// AssignBytes is the most bytes that dispatch adds to an entry.
	AssignBytes = 32 << 10
	// dispatchConfigCost and requestCost are the fixed entry overhead per shard and per consumer,
	// excluding keys and templates.
	dispatchConfigCost, requestCost = 256, 192
	// requestCostMax is the most entry space that one consumer's request may use.
	requestCostMax = 16 << 10
)

// These bytes of a template are replaced by decimal numbers.
const (
	FieldFirst = "\x01" // the first offset
	FieldCount = "\x02" // the number of offsets
	FieldTime  = "\x03" // the transaction's time
)

// fieldBytes is the maximum length of a decimal int64.
const fieldBytes = 20

// Assign assigns the shards' waiting offsets to registrations with credit, like checkout in a
// RabbitMQ quorum queue. It applies the resulting operations and appends them to ops.
func (st *State) Assign(ops []Op, shards []Shard, now int64, out *Outcome) []Op {
	capacity := AssignBytes
	for _, sh := range shards {
		before := len(ops)
		ops = st.planAssignment(ops, sh, now, &capacity)
		st.Apply(ops[before:], out)
	}
	return ops
}

// share holds a consumer's credit, and the offsets assigned to it in this transaction.
type share struct {
	registration, request string // the consumer's keys
	template              []byte
	limit, given, n       int64
}

// planAssignment appends the dispatch operations for one shard, and subtracts their size from room.
func (st *State) planAssignment(ops []Op, sh Shard, now int64, capacity *int) []Op {
	d, isOpen := st.openDispatchConfigCached(sh)
	if !isOpen {
		return ops
	}
	run := st.waitingRun(sh, d.Cursor)
	left := *capacity - dispatchConfigCost - len(d.Cursor)
	shares, isCut := st.nextRequests(d, run.To-run.From, &left)
	if len(shares) == 0 {
		return ops
	}
	if isCut { // one offset each, so that the omitted consumers get a share later
		run.To = run.From + int64(len(shares))
	}
	last, before := divide(shares, run.To-run.From), len(ops)
	ops = slices.Grow(ops, 2*len(shares)+3)
	assignedClaims := record.NewBuilder()
	assignedClaim := make([]byte, 0, 512) // on the stack
	for _, s := range shares {
		assignedClaims.Append(now, d.ReceiptKey, fill(assignedClaim, s.template, run.From, s.n, now), nil)
		run.From += s.n
		ops = append(ops, Change{Kind: OpPut, Key: s.registration, Value: Count(s.given + s.n)}.Op())
		if s.given+s.n == s.limit {
			ops = append(ops, Change{Kind: OpRemove, Key: s.request}.Op())
		}
	}
	batch, err := assignedClaims.Build()
	if err != nil {
		return ops[:before]
	}
	*capacity = left
	return append(ops,
		Change{Kind: OpPut, Key: d.turnKey, Value: []byte(last[len(d.registrationPrefix):])}.Op(),
		moveCursor(d.Cursor, run.From),
		Change{Kind: OpAppend, Shard: d.Receipts, Batch: batch}.Op())
}

// cursorVersion is the first byte of a cursor's value.
const cursorVersion = 1

func moveCursor(key string, to int64) Op {
	return Change{Kind: OpPut, Key: key, Value: binary.BigEndian.AppendUint64([]byte{cursorVersion}, uint64(to))}.Op()
}

// waitingRun returns the first run of live offsets at or after a cursor. It is empty if there is
// none, or if the cursor cannot be read.
func (st *State) waitingRun(id Shard, cursor string) Range {
	var at int64
	if v, has := st.KV.Get(cursor); has {
		if len(v) != 9 || v[0] != cursorVersion {
			return Range{}
		}
		if at, has = ParseCount(v[1:]); !has {
			return Range{}
		}
	}
	sh := st.Shards.Get(id)
	if at >= sh.Next {
		return Range{}
	}
	if at = sh.Deleted.NextAbsent(max(at, sh.First)); at >= sh.Next {
		return Range{}
	}
	return Range{at, sh.Deleted.nextPresent(at, sh.Next)}
}

// nextRequests returns the consumers with credit in round-robin order, limited by most and by the
// entry space in room. Unusable requests also consume room, which bounds the work. isCut reports
// whether room ran out.
func (st *State) nextRequests(d *cachedDispatchConfig, most int64, capacity *int) (shares []share, isCut bool) {
	prefix := d.requestPrefix
	add := func(key string, v []byte) bool {
		if isCut || !strings.HasPrefix(key, prefix) || int64(len(shares)) == most {
			return false
		}
		cost := requestCost + 3*len(key) + len(d.ReceiptKey) + len(v) + 3*fieldBytes
		if cost > requestCostMax { // skip an oversized request, which would block later ones
			cost, v = requestCost, nil
		}
		isCut = cost > *capacity
		if isCut {
			return false
		}
		*capacity -= cost
		s := share{registration: d.registrationPrefix + key[len(prefix):], request: key}
		registration, _ := st.KV.Get(s.registration)
		given, isRegistered := ParseCount(registration)
		if limit, template, ok := parseRequest(v); ok && isRegistered && limit > given {
			s.template, s.limit, s.given = template, limit, given
			shares = append(shares, s)
		}
		return true
	}
	// Most dispatch configs have one request at most. They need no turn, which saves two lookups.
	var key string
	var value []byte
	requests := 0
	st.KV.Scan(prefix, func(k string, v []byte) bool {
		key, value, requests = k, v, requests+1
		return requests < 2
	})
	if requests < 2 {
		add(key, value)
		return shares, isCut
	}
	last, _ := st.KV.Get(d.turnKey)
	pivot := prefix + string(last) + "\x00"
	st.KV.Map.Ascend(pivot, add)
	if int64(len(shares)) < most {
		st.KV.Map.Ascend(prefix, func(key string, v []byte) bool { return key < pivot && add(key, v) })
	}
	return shares, isCut
}

// divide distributes offsets as evenly as credit allows, and returns the registration that got the
// last one. There must be at least one offset per consumer.
func divide(shares []share, waiting int64) (last string) {
	for open := int64(len(shares)); waiting > 0 && open > 0; {
		each := max(1, waiting/open)
		for i := range shares {
			s := &shares[i]
			if n := min(each, waiting, s.limit-s.given-s.n); n > 0 {
				s.n, waiting, last = s.n+n, waiting-n, s.registration
				if s.given+s.n == s.limit {
					open--
				}
			}
		}
	}
	return last
}

// fill appends template to b, with its first three placeholders replaced by numbers.
func fill(b, template []byte, numbers ...int64) []byte {
	from, filled := 0, 0
	for i, c := range template {
		if c >= FieldFirst[0] && c <= FieldTime[0] && filled < 3 {
			b = strconv.AppendInt(append(b, template[from:i]...), numbers[c-1], 10)
			from, filled = i+1, filled+1
		}
	}
	return append(b, template[from:]...)
}
