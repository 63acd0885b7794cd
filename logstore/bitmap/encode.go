package bitmap

import (
	"encoding/binary"
	"slices"
)

// alwaysArray is the size up to which a container is an array even if runs would be shorter. Small
// sets then encode exactly as in the Roaring library.
const alwaysArray = 64

// Encoder encodes sets from their runs. The zero value is ready, and reuses its memory from one set
// to the next.
type Encoder struct {
	parts uint64 // finished 32-bit bitmaps
	out   []byte // space for the part count, then the encoded parts

	// The finished containers of the current 32-bit bitmap.
	containers []containerHead
	bodies     []byte

	// The current container.
	key   int64 // the upper 48 bits of its values
	runs  []run
	count int
}

type run struct{ from, to int64 }

type containerHead struct {
	key, countLess1 uint16
	at              uint32 // offset in Encoder.bodies
	isRuns          bool
}

// Add adds from <= n < to to the set. Runs must ascend, and may be adjacent.
func (e *Encoder) Add(from, to int64) {
	for from < to {
		if key := from >> 16; key != e.key {
			e.endContainer()
			if key>>16 != e.key>>16 {
				e.endPart()
			}
			e.key = key
		}
		r := run{from & 0xffff, min(to-e.key<<16, containerValues)}
		if n := len(e.runs); n > 0 && e.runs[n-1].to == r.from {
			e.runs[n-1].to = r.to
		} else {
			e.runs = append(e.runs, r)
		}
		e.count += int(r.to - r.from)
		from += r.to - r.from
	}
}

// Finish returns the encoded set, which is valid until the next Add, and begins a new set. The
// empty set has no bytes.
func (e *Encoder) Finish() []byte {
	e.endContainer()
	e.endPart()
	out := e.out
	if e.parts > 0 {
		binary.LittleEndian.PutUint64(out, e.parts)
	}
	e.out, e.parts = out[:0], 0
	return out
}

func (e *Encoder) endContainer() {
	if e.count == 0 {
		return
	}
	le, b := binary.LittleEndian, e.bodies
	isRuns := e.count > alwaysArray && 2+4*len(e.runs) < min(2*e.count, bitmapBytes)
	e.containers = append(e.containers, containerHead{uint16(e.key), uint16(e.count - 1), uint32(len(b)), isRuns})
	switch {
	case isRuns:
		b = le.AppendUint16(b, uint16(len(e.runs)))
		for _, r := range e.runs {
			b = le.AppendUint16(le.AppendUint16(b, uint16(r.from)), uint16(r.to-r.from-1))
		}
	case e.count > arrayMax:
		words := make(Words, bitmapBytes/8)
		for _, r := range e.runs {
			words.Set(r.from, r.to)
		}
		for _, word := range words {
			b = le.AppendUint64(b, word)
		}
	default:
		for _, r := range e.runs {
			for v := r.from; v < r.to; v++ {
				b = le.AppendUint16(b, uint16(v))
			}
		}
	}
	e.bodies, e.runs, e.count = b, e.runs[:0], 0
}

func (e *Encoder) endPart() {
	n := len(e.containers)
	if n == 0 {
		return
	}
	le, b := binary.LittleEndian, slices.Grow(e.out, 20+9*n+len(e.bodies))
	if e.parts == 0 {
		b = le.AppendUint64(b, 0)
	}
	b = le.AppendUint32(b, uint32(e.key>>16))
	start := len(b)
	hasRuns := slices.ContainsFunc(e.containers, func(c containerHead) bool { return c.isRuns })
	if hasRuns {
		b = le.AppendUint32(b, uint32(n-1)<<16|cookieRuns)
		for i, c := range e.containers {
			if i%8 == 0 {
				b = append(b, 0)
			}
			if c.isRuns {
				b[len(b)-1] |= 1 << (i % 8)
			}
		}
	} else {
		b = le.AppendUint32(le.AppendUint32(b, cookieNoRuns), uint32(n))
	}
	for _, c := range e.containers {
		b = le.AppendUint16(le.AppendUint16(b, c.key), c.countLess1)
	}
	if !hasRuns || n >= offsetsFrom {
		head := uint32(len(b) - start + 4*n)
		for _, c := range e.containers {
			b = le.AppendUint32(b, head+c.at)
		}
	}
	e.out = append(b, e.bodies...)
	e.parts++
	e.containers, e.bodies = e.containers[:0], e.bodies[:0]
}
