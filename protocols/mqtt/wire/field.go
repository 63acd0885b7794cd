package wire

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/bits"
	"unicode/utf8"
)

// maxVarint is the largest variable byte integer (1.5.5).
const maxVarint = 1<<28 - 1

// varint decodes a variable byte integer. Its size is 0 if b ends early, and -1 if it is too long.
func varint(b []byte) (value, size int) {
	for i := range 4 {
		if i == len(b) {
			return 0, 0
		}
		value |= int(b[i]&0x7F) << (7 * i)
		if b[i] < 0x80 {
			return value, i + 1
		}
	}
	return 0, -1
}

func varintSize(value int) int { return (bits.Len(uint(value)|1) + 6) / 7 }

func appendVarint(b []byte, value int) []byte {
	if value > maxVarint {
		panic("mqtt/wire: a length or number does not fit a variable byte integer")
	}
	return binary.AppendUvarint(b, uint64(value))
}

func appendUint16(b []byte, value uint16) []byte { return binary.BigEndian.AppendUint16(b, value) }

// appendField appends a string or binary data with its length.
func appendField[T string | []byte](b []byte, field T) []byte {
	if len(field) > MaxFieldSize {
		panic("mqtt/wire: a field is longer than MaxFieldSize")
	}
	return append(appendUint16(b, uint16(len(field))), field...)
}

func flagIf(set bool, flag byte) byte {
	if set {
		return flag
	}
	return 0
}

// ValidString reports whether s can be sent as a string: UTF-8 without U+0000, and at most
// MaxFieldSize bytes (1.5.4).
func ValidString(s []byte) bool {
	return len(s) <= MaxFieldSize && utf8.Valid(s) && bytes.IndexByte(s, 0) < 0
}

// parser consumes the body of a frame field by field. It keeps the first error and returns zero
// values from then on, so that callers check only once, with finish.
type parser struct {
	Frame
	err error
}

func (r *parser) fail(code Code, format string, args ...any) {
	if r.err == nil {
		r.err = &Error{code, r.Type.String() + ": " + fmt.Sprintf(format, args...)}
	}
	r.body = nil
}

func (r *parser) more() bool { return len(r.body) > 0 }

func (r *parser) finish() error {
	if r.more() {
		r.fail(MalformedPacket, "%d bytes follow the last field", len(r.body))
	}
	return r.err
}

func (r *parser) take(n int, name string) []byte {
	if n > len(r.body) {
		r.fail(MalformedPacket, "the %s is cut off", name)
		return nil
	}
	field := r.body[:n:n]
	r.body = r.body[n:]
	return field
}

func (r *parser) rest() []byte {
	rest := r.body
	r.body = nil
	return rest
}

// integer reads a big-endian integer of n bytes.
func (r *parser) integer(n int, name string) (value uint32) {
	for _, c := range r.take(n, name) {
		value = value<<8 | uint32(c)
	}
	return value
}

func (r *parser) byte(name string) byte { return byte(r.integer(1, name)) }

func (r *parser) varint(name string) int {
	value, n := varint(r.body)
	if n != varintSize(value) {
		r.fail(MalformedPacket, "the %s is not a valid variable byte integer", name)
		return 0
	}
	r.body = r.body[n:]
	return value
}

func (r *parser) binary(name string) []byte { return r.take(int(r.integer(2, name)), name) }

func (r *parser) string(name string) []byte {
	s := r.binary(name)
	r.checkString(s, name)
	return s
}

func (r *parser) checkString(s []byte, name string) {
	if !ValidString(s) {
		r.fail(MalformedPacket, "the %s is not UTF-8, or contains U+0000", name)
	}
}

func (r *parser) packetID() uint16 {
	id := uint16(r.integer(2, "packet identifier"))
	if id == 0 {
		r.fail(ProtocolError, "the packet identifier is 0")
	}
	return id
}
