package amqptype

import (
	"bytes"
	"iter"
	"math"
)

// Value is a view of a checked value, and shares its bytes. The zero Value is null. All methods but
// Descriptor and AppendTo treat a described value like the value behind its descriptor.
type Value struct {
	descriptors []byte // the constructor before its format code
	body        []byte // what follows the code, with the size if there is one
	code        byte
}

// Kind returns the value's type.
func (v Value) Kind() Kind { return max(kinds[v.code], Null) }

// IsNull reports whether the value is null.
func (v Value) IsNull() bool { return v.Kind() == Null }

// Clone returns a copy of the value that shares no memory.
func (v Value) Clone() Value {
	return Value{bytes.Clone(v.descriptors), bytes.Clone(v.body), v.code}
}

// AppendTo appends the value as it was encoded.
func (v Value) AppendTo(dst []byte) []byte {
	return append(append(append(dst, v.descriptors...), max(v.code, codeNull)), v.body...)
}

// Descriptor returns the outermost descriptor, or null if the value has none.
func (v Value) Descriptor() (descriptor Value) {
	if len(v.descriptors) > 0 {
		descriptor.code = v.descriptors[1]
		_, _ = descriptor.takeBody(v.descriptors[2:]) // Parse has checked it
	}
	return descriptor
}

// Bare returns the value without its outermost descriptor.
func (v Value) Bare() Value {
	if len(v.descriptors) > 0 {
		v.descriptors = v.descriptors[2+len(v.Descriptor().body):]
	}
	return v
}

// Plain returns the value without any descriptor.
func (v Value) Plain() Value { return Value{body: v.body, code: v.code} }

// Size returns the bytes that AppendTo appends.
func (v Value) Size() int { return len(v.descriptors) + 1 + len(v.body) }

// IsWide reports whether the value's size is encoded in four bytes.
func (v Value) IsWide() bool { return isSized(v.code) && v.code&wide != 0 }

// Code returns the numeric descriptor of a value. names has the codes of the symbolic ones.
func (v Value) Code(names map[string]uint64) (code uint64, ok bool) {
	descriptor := v.Descriptor()
	if name, ok := descriptor.Text(); ok {
		code, ok = names[string(name)]
		return code, ok
	}
	return bigEndian(descriptor.body), descriptor.Kind() == Ulong
}

// Bool returns the value of a boolean.
func (v Value) Bool() (b, ok bool) {
	return v.code == codeTrue || v.code == codeBool && v.body[0] != 0, v.Kind() == Bool
}

func (v Value) isUnsigned() bool { return kinds[v.code] >= Ubyte && kinds[v.code] <= Ulong }

func (v Value) isSigned() bool { return kinds[v.code] >= Byte && kinds[v.code] <= Long }

// Uint returns the value of an integer of any type, unless it is negative.
func (v Value) Uint() (n uint64, ok bool) {
	if v.isUnsigned() || v.isSigned() && int8(v.body[0]) >= 0 {
		return bigEndian(v.body), true
	}
	return 0, false
}

// Int returns the value of an integer of any type, unless it is too large.
func (v Value) Int() (n int64, ok bool) {
	if v.isSigned() {
		unused := 64 - 8*len(v.body)
		return int64(bigEndian(v.body)) << unused >> unused, true
	}
	if u, ok := v.Uint(); ok && u <= math.MaxInt64 {
		return int64(u), true
	}
	return 0, false
}

// Float returns the value of a float or a double.
func (v Value) Float() (f float64, ok bool) {
	switch v.code {
	case codeFloat:
		return float64(math.Float32frombits(uint32(bigEndian(v.body)))), true
	case codeDouble:
		return math.Float64frombits(bigEndian(v.body)), true
	}
	return 0, false
}

// Timestamp returns the value of a timestamp in milliseconds since 1970.
func (v Value) Timestamp() (ms int64, ok bool) {
	if v.code != codeTimestamp {
		return 0, false
	}
	return int64(bigEndian(v.body)), true
}

// Text returns the UTF-8 of a string or a symbol. For these types the result is never nil.
func (v Value) Text() (text []byte, ok bool) {
	if kind := v.Kind(); kind != String && kind != Symbol {
		return nil, false
	}
	return v.Bytes()
}

// Bytes returns the content of a binary, string, symbol, uuid, char or decimal. For these types the
// result is never nil.
func (v Value) Bytes() (b []byte, ok bool) {
	switch v.Kind() {
	case Binary, String, Symbol:
		return v.body[width(v.code):], true
	case UUID, Char, Decimal:
		return v.body, true
	}
	return nil, false
}

// Len returns the number of elements of a list or an array, or of keys and values of a map.
func (v Value) Len() int {
	if v.code < codeList {
		return 0
	}
	w := width(v.code)
	return int(bigEndian(v.body[w : 2*w]))
}

// Iter walks the elements of a value.
type Iter struct {
	rest    []byte
	left    int
	element Value
	isArray bool
}

// Elements walks a list, an array, or the keys and values of a map in turn. Other values have none.
func (v Value) Elements() (it Iter) {
	if it.left = v.Len(); it.left == 0 {
		return it
	}
	it.rest, it.isArray = v.body[2*width(v.code):], v.Kind() == Array
	if it.isArray {
		it.rest, _ = it.element.takeConstructor(it.rest) // Parse has checked it
	}
	return it
}

// More reports whether an element is left.
func (it *Iter) More() bool { return it.left > 0 }

// Next returns the next element. After the last one it returns null, which is also what a field
// beyond the end of its list means.
func (it *Iter) Next() Value {
	if it.left == 0 {
		return Value{}
	}
	it.left--
	if it.isArray {
		it.rest, _ = it.element.takeBody(it.rest) // Parse has checked it
	} else {
		it.rest, _ = it.element.take(it.rest)
	}
	return it.element
}

// Entries yields the keys and values of a map. Other values have none.
func (v Value) Entries() iter.Seq2[Value, Value] {
	return func(yield func(key, value Value) bool) {
		for it := v.Elements(); v.Kind() == Map && it.More(); {
			if !yield(it.Next(), it.Next()) {
				return
			}
		}
	}
}

// Get returns what a map has under a string or symbol, or null.
func (v Value) Get(name string) Value {
	for key, value := range v.Entries() {
		if text, ok := key.Text(); ok && string(text) == name {
			return value
		}
	}
	return Value{}
}
