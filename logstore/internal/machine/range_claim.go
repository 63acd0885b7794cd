package machine

import (
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/logstore/record"
)

// Like dispatch on append, a range claim results in ordinary operations that every node must
// compute alike. So this file, including its limits, is part of the format
// (docs/internals/log-format.md#range-claims).

const (
	// LotsMax is the most recipients that a range claim can have.
	LotsMax            = 4096
	rangeClaimBytesMax = 1 << 20
)

// RangeClaim is a range claim. It assigns the next live offsets at a cursor, if they lie within
// Window at apply time. Concurrent claims therefore get consecutive offsets instead of a conflict.
type RangeClaim struct {
	Shard  Shard
	Cursor string // see DispatchConfig.Cursor
	Window Range  // the offsets that the proposer accepts
	Lots   []Lot  // served in order, until the window or its first run of live offsets ends

	Receipts   Shard  // receives a record for each served lot that has a template
	ReceiptKey []byte // record key of the assigned claims
	Time       int64  // of the assigned claims, in Unix ms
}

// Lot is one recipient's part of a RangeClaim.
type Lot struct {
	Count    int64  // the most offsets to assign
	Template []byte // of the assigned claim; empty for none
	Deletes  bool   // the assigned offsets are deleted
}

// Size returns an upper bound on the bytes that the range claim adds to an entry.
func (s *RangeClaim) Size() int {
	n := dispatchConfigCost + len(s.Cursor)
	for i := range s.Lots {
		n += requestCost + len(s.ReceiptKey) + len(s.Lots[i].Template) + 3*fieldBytes
	}
	return n
}

// IsValid reports whether the range claim is within the format's limits.
func (s *RangeClaim) IsValid() bool {
	return len(s.Lots) > 0 && len(s.Lots) <= LotsMax && s.Size() <= rangeClaimBytesMax && isCursorKey(s.Cursor) &&
		!slices.ContainsFunc(s.Lots, func(l Lot) bool { return l.Count < 1 })
}

// isCursorKey reports whether a key may be a cursor. The log interprets the other keys itself.
func isCursorKey(key string) bool {
	return !strings.HasPrefix(key, dispatchPrefix) && !strings.HasPrefix(key, ManifestPrefix)
}

// PlanRangeClaim appends a valid range claim's operations to ops, and returns the offsets that they
// assign. The range is empty if a shard is missing, or the next live offset is outside the window.
func (st *State) PlanRangeClaim(ops []Op, s *RangeClaim) ([]Op, Range) {
	if !st.hasShards(s.Shard, s.Receipts) {
		return ops, Range{}
	}
	run := st.waitingRun(s.Shard, s.Cursor)
	if run.To = min(run.To, s.Window.To); run.From < s.Window.From || run.From >= run.To {
		return ops, Range{}
	}
	at, before, assignedClaims := run.From, len(ops), record.NewBuilder()
	for i := 0; i < len(s.Lots) && at < run.To; i++ {
		lot := &s.Lots[i]
		n := min(lot.Count, run.To-at)
		if len(lot.Template) > 0 {
			assignedClaims.Append(s.Time, s.ReceiptKey, fill(nil, lot.Template, at, n, s.Time), nil)
		}
		if lot.Deletes {
			ops = append(ops, Change{Kind: OpDelete, Shard: s.Shard, Ranges: []Range{{at, at + n}}}.Op())
		}
		at += n
	}
	ops = append(ops, moveCursor(s.Cursor, at))
	if assignedClaims.Len() > 0 {
		batch, err := assignedClaims.Build()
		if err != nil {
			return ops[:before], Range{}
		}
		ops = append(ops, Change{Kind: OpAppend, Shard: s.Receipts, Batch: batch}.Op())
	}
	return ops, Range{run.From, at}
}
