package exchange

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/message"
)

// appendCanonical appends a canonical form of a value. Values that routing treats as equal have the
// same form: integers of any width, floats of any width, a string and a byte array, and tables in
// any order. No form is a prefix of another. The keys of stored bindings depend on this form, so it
// must not change.
func appendCanonical(dst []byte, v message.Value) []byte {
	if p, ok := v.Bytes(); ok {
		return append(binary.BigEndian.AppendUint32(append(dst, 'S'), uint32(len(p))), p...)
	}
	if n, ok := v.Int(); ok {
		return binary.BigEndian.AppendUint64(append(dst, 'l'), uint64(n))
	}
	if f, ok := v.Float(); ok {
		return binary.BigEndian.AppendUint64(append(dst, 'd'), math.Float64bits(f))
	}
	if on, _ := v.Bool(); on {
		return append(dst, 't', 1)
	}
	if t, ok := v.Table(); ok {
		return appendCanonicalTable(dst, t)
	}
	if a, ok := v.Array(); ok {
		dst = binary.BigEndian.AppendUint32(append(dst, 'A'), uint32(a.Len()))
		for it := a.Values(); it.Next(); {
			dst = appendCanonical(dst, it.Value())
		}
		return dst
	}
	return append(dst, v.Encoded()...)
}

func appendCanonicalTable(dst []byte, t message.Table) []byte {
	fields := make([]message.Field, 0, 8) // on the stack for most tables
	for it := t.Fields(); it.Next(); {
		fields = append(fields, it.Field())
	}
	slices.SortStableFunc(fields, func(a, b message.Field) int { return bytes.Compare(a.Name, b.Name) })
	dst = binary.BigEndian.AppendUint32(append(dst, 'F'), uint32(len(fields)))
	for _, f := range fields {
		dst = appendCanonical(appendName(dst, f.Name), f.Value)
	}
	return dst
}

func appendName(dst, name []byte) []byte { return append(append(dst, byte(len(name))), name...) }
