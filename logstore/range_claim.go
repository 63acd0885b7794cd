package logstore

import (
	"encoding/binary"

	"github.com/polylog-broker/polylog/logstore/internal/machine"
)

type (
	// RangeClaim is a range claim. It assigns the next live offsets at a cursor, if they lie within a
	// window at apply time. Concurrent claims get consecutive offsets instead of a conflict.
	RangeClaim = machine.RangeClaim
	// Lot is one recipient's part of a RangeClaim.
	Lot = machine.Lot
)

// writes reports whether the transaction has an entry if it succeeds.
func (t *Txn) writes() bool { return len(t.Do) > 0 || t.RangeClaim != nil }

// missedWindow is the error of a RangeClaim that assigns nothing.
func (t *Txn) missedWindow() error {
	return &ConflictError{Condition: len(t.If), What: "the cursor is within the window"}
}

// validateRangeClaim returns an upper bound on the bytes that the RangeClaim adds to the entry.
func (t *Txn) validateRangeClaim() (int, error) {
	s := t.RangeClaim
	switch {
	case s == nil:
		return 0, nil
	case !s.IsValid() || max(len(s.Cursor), len(s.ReceiptKey)) > MaxKey:
		return 0, &InvalidError{"Txn.RangeClaim is empty or too large, or its cursor is a reserved key"}
	case len(t.Assign) > 0 || len(t.Do) > 1 || len(t.Do) == 1 && t.change(0).Kind != machine.OpPut:
		return 0, &InvalidError{"Txn.RangeClaim allows no other operation than one Put"}
	}
	return s.Size(), nil
}

// planRangeClaim appends the operations of the request's RangeClaim, if it has one, to its
// transaction.
func (r *request) planRangeClaim(st *state) error {
	t := &r.txn
	if t.RangeClaim == nil {
		return nil
	}
	if t.Do, r.res.RangeClaimed = st.PlanRangeClaim(t.Do, t.RangeClaim); r.res.RangeClaimed.From == r.res.RangeClaimed.To {
		return t.missedWindow()
	}
	return nil
}

func appendRangeClaim(b []byte, s *RangeClaim) []byte {
	b = appendString(binary.AppendUvarint(b, uint64(s.Shard)), s.Cursor)
	b = binary.AppendVarint(binary.AppendVarint(b, s.Window.From), s.Window.To)
	b = appendString(binary.AppendUvarint(b, uint64(s.Receipts)), string(s.ReceiptKey))
	b = binary.AppendUvarint(binary.AppendVarint(b, s.Time), uint64(len(s.Lots)))
	for _, l := range s.Lots {
		var deletes byte
		if l.Deletes {
			deletes = 1
		}
		b = append(appendString(binary.AppendVarint(b, l.Count), string(l.Template)), deletes)
	}
	return b
}

func (d *decoder) rangeClaim() *RangeClaim {
	s := &RangeClaim{
		Shard: Shard(d.uvarint()), Cursor: d.string(MaxKey), Window: Range{From: d.varint(), To: d.varint()},
		Receipts: Shard(d.uvarint()), ReceiptKey: d.bytes(MaxKey), Time: d.varint(),
	}
	n := d.uvarint()
	if n > machine.LotsMax {
		d.fail()
	}
	for ; n > 0 && !d.bad; n-- {
		count, template, deletes := d.varint(), d.bytes(MaxValue), d.byte()
		if deletes > 1 {
			d.fail()
		}
		s.Lots = append(s.Lots, Lot{Count: count, Template: template, Deletes: deletes == 1})
	}
	return s
}
