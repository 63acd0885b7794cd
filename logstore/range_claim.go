package logstore

import (
	"encoding/binary"

	"github.com/polylog-broker/polylog/logstore/internal/machine"
)

type (
	// Slide is a range claim. It assigns the next live offsets at a cursor, if they lie within a
	// window at apply time. Concurrent claims get consecutive offsets instead of a conflict.
	Slide = machine.Slide
	// Lot is one recipient's part of a Slide.
	Lot = machine.Lot
)

// writes reports whether the transaction has an entry if it succeeds.
func (t *Txn) writes() bool { return len(t.Do) > 0 || t.Slide != nil }

// missedWindow is the error of a Slide that assigns nothing.
func (t *Txn) missedWindow() error {
	return &ConflictError{Condition: len(t.If), What: "the cursor is within the window"}
}

// validateRangeClaim returns an upper bound on the bytes that the Slide adds to the entry.
func (t *Txn) validateRangeClaim() (int, error) {
	s := t.Slide
	switch {
	case s == nil:
		return 0, nil
	case !s.IsValid() || max(len(s.Cursor), len(s.ReceiptKey)) > MaxKey:
		return 0, &InvalidError{"Txn.Slide is empty or too large, or its cursor is a reserved key"}
	case len(t.Deal) > 0 || len(t.Do) > 1 || len(t.Do) == 1 && t.change(0).Kind != machine.OpPut:
		return 0, &InvalidError{"Txn.Slide allows no other operation than one Put"}
	}
	return s.Size(), nil
}

// planRangeClaim appends the operations of the request's Slide, if it has one, to its transaction.
func (r *request) planRangeClaim(st *state) error {
	t := &r.txn
	if t.Slide == nil {
		return nil
	}
	if t.Do, r.res.Slid = st.PlanSlide(t.Do, t.Slide); r.res.Slid.From == r.res.Slid.To {
		return t.missedWindow()
	}
	return nil
}

func appendRangeClaim(b []byte, s *Slide) []byte {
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

func (d *decoder) rangeClaim() *Slide {
	s := &Slide{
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
