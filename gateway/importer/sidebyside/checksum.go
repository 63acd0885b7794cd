package sidebyside

import (
	"encoding/base64"
	"encoding/binary"
	"math"

	"github.com/polylog-broker/polylog/viewlayer/message"
)

// RabbitMQ names a binding's arguments by erlang:phash2 of a list of {Name, Type, Value}. Erlang
// promises that this hash is the same in all its versions.

// checksumOf returns what follows the tilde in a properties key. The fields must be sorted.
func checksumOf(arguments message.Table) string {
	var h termHash
	h.table(arguments)
	return base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32(nil, uint32(h)))
}

// termHash hashes the parts of an Erlang term from left to right. The term must begin with a tuple.
type termHash uint32

// Each kind of term is salted with a multiple of the golden ratio.
const (
	golden = 0x9e3779b9

	saltSmall, saltListEnd, saltAtom, saltTuple = 1, 2, 3, 9
	saltNegative, saltPositive                  = 10, 11
	saltFloat, saltBinary                       = 12, 13
)

var typeAtoms = map[message.FieldType]string{
	message.TypeBool: "bool", message.TypeInt8: "byte", message.TypeUint8: "unsignedbyte", message.TypeInt16: "short",
	message.TypeUint16: "unsignedshort", message.TypeInt32: "signedint", message.TypeUint32: "unsignedint", message.TypeInt64: "long",
	message.TypeFloat: "float", message.TypeDouble: "double", message.TypeDecimal: "decimal", message.TypeTimestamp: "timestamp",
	message.TypeText: "longstr", message.TypeBytes: "binary", message.TypeArray: "array", message.TypeTable: "table", message.TypeVoid: "void",
}

func (h *termHash) table(t message.Table) {
	for it := t.Fields(); it.Next(); {
		h.add(saltTuple, 3, 0)
		h.binary(it.Field().Name)
		h.typed(it.Field().Value)
	}
	h.endList()
}

func (h *termHash) typed(v message.Value) {
	h.atom(typeAtoms[v.Type()])
	if p, is := v.Bytes(); is {
		h.binary(p)
	} else if seconds, is := v.Timestamp(); is {
		h.integer(int64(seconds))
	} else if n, is := v.Int(); is {
		h.integer(n)
	} else if f, is := v.Float(); is {
		bits := math.Float64bits(f + 0) // adding 0 turns -0 into +0
		h.add(saltFloat, uint32(bits>>32), uint32(bits))
	} else if digits, scale, is := v.Decimal(); is {
		h.add(saltTuple, 2, 0)
		h.integer(int64(scale))
		h.integer(int64(uint32(digits)))
	} else if on, is := v.Bool(); is {
		h.atom(map[bool]string{true: "true", false: "false"}[on])
	} else if t, is := v.Table(); is {
		h.table(t)
	} else if a, is := v.Array(); is {
		for it := a.Values(); it.Next(); {
			h.add(saltTuple, 2, 0)
			h.typed(it.Value())
		}
		h.endList()
	} else {
		h.atom(undefined)
	}
}

func (h *termHash) endList() { h.add(saltListEnd, 2, 0) }

func (h *termHash) integer(n int64) {
	const small = 1 << 27
	switch {
	case n < -small:
		h.add(saltNegative, uint32(-n), uint32(uint64(-n)>>32))
	case n >= small:
		h.add(saltPositive, uint32(n), uint32(n>>32))
	case n < 0:
		h.add(saltSmall, uint32(-n), 0)
		fallthrough
	default:
		h.add(saltSmall, uint32(n), 0)
	}
}

// atom hashes the name by Weinberger's function.
func (h *termHash) atom(name string) {
	var sum uint32
	for _, c := range []byte(name) {
		sum = sum<<4 + uint32(c)
		top := sum & 0xf0000000
		sum ^= top ^ top>>24
	}
	h.add(saltAtom, sum, 0)
}

// binary hashes the bytes by Jenkins's lookup2.
func (h *termHash) binary(p []byte) {
	size, word := uint32(len(p)), binary.LittleEndian.Uint32
	s := [3]uint32{golden, golden, uint32(*h) + saltBinary*golden&math.MaxUint32}
	if size > 0 {
		for ; len(p) >= 12; p = p[12:] {
			s = mix(s[0]+word(p), s[1]+word(p[4:]), s[2]+word(p[8:]))
		}
		var tail [12]byte
		copy(tail[:], p)
		s = mix(s[0]+word(tail[:]), s[1]+word(tail[4:]), s[2]+size+word(tail[8:])<<8)
	}
	*h = termHash(s[2])
}

func (h *termHash) add(salt, x, y uint32) {
	*h = termHash(mix(salt*golden+x, salt*golden+y, uint32(*h))[2])
}

func mix(a, b, c uint32) [3]uint32 {
	for _, shift := range [...][3]int{{13, 8, 13}, {12, 16, 5}, {3, 10, 15}} {
		a = (a - b - c) ^ c>>shift[0]
		b = (b - c - a) ^ a<<shift[1]
		c = (c - a - b) ^ b>>shift[2]
	}
	return [3]uint32{a, b, c}
}
