package message

import (
	"encoding/binary"
	"math/bits"
	"unicode/utf8"

	"github.com/polylog-broker/polylog/logstore/record"
)

// ReservedHeader is the name of the header that makes a record an AMQP message. It is the first
// header, or the second after MovedHeader; anywhere else it is an ordinary one. The plain headers
// follow it: the entries of the message's headers table in their order, except the one that is the
// record's key, then the readable properties in the order of their flags, then the copies of
// shown.go, then the address (address.go). The reserved header holds the rest. See ownheader.go for
// its two versions.
//
//	uint8    0001 bpkx in version 1, 0s1a bpkx in version 2; copied.go has the mark of a copy
//	         s: a stamp (schema.go), a: plain address, b: BCC keys, p: no properties, k: a routing key, x: an exchange
//	short    if x, unless a without k: the exchange, not empty (short: a uint8 length, and the bytes)
//	short    if k: the routing key; without a and k it is the record's key (with x; null is the
//	         empty one) or the topic's name (without x)
//	         if not p:
//	uint16   the flags of the property list, and storedBinaryID (correlation.go)
//	         then, in the order of their flags, the properties that are there and not readable:
//	headers        uvarint count of entries, then for each
//	               uint8  the type letter, plus 0x80 if a byte of details follows
//	               uint8  details: 1 exact name, 2 exact value, 4 the record's key is the plain value of this entry, whose name is x-record-key,
//	                      8 a second plain header follows the entry's own (see cloudevents.go)
//	               short  with 1: the name, which the plain header has with U+FFFD for what is no UTF-8
//	               bytes  with 2: the value as on the wire behind its letter, tables and arrays without their length (bytes: a uvarint length, the bytes)
//	delivery-mode  uint8
//	priority       uint8
//	expiration     short
//	timestamp      uint64
//	user-id        short
//	cluster-id     short
//	shorts   if b: the BlindKeys, up to the end
//
// Integers are big-endian, and uvarints are as in Protocol Buffers. A record whose reserved header
// has another version, does not end where it should, or does not match the plain headers is treated
// as not coming from AMQP, and that header as an ordinary one.
const ReservedHeader = "_amqp"

const (
	hasExchange   = 1
	hasRoutingKey = 2
	noProperties  = 4
	hasBlindKeys  = 8
	plainAddress  = 16

	hasDetails   = 0x80
	exactName    = 1
	exactValue   = 2
	isRecordKey  = 4
	hasCopy      = 8
	knownDetails = exactName | exactValue | isRecordKey | hasCopy
)

// appendEntry writes an entry of the headers table: its plain header, unless it is the record's
// key, and its description in the reserved header.
func (c *Converter) appendEntry(f Field, isKey bool) {
	details := byte(0)
	name := f.Name
	switch {
	case isKey:
		details |= isRecordKey
	case !utf8.Valid(name):
		details |= exactName
		start := len(c.text)
		c.text = appendValid(c.text, name)
		name = c.text[start:len(c.text):len(c.text)]
	}
	var text []byte
	var exact bool
	if !isKey {
		text, exact = c.show(f.Value)
		if c.TextHeaders && (firstDeath.has(name) || lastDeath.has(name)) && !utf8.Valid(text) {
			text, exact = c.valid(text), false // the broker has added it, so it must be text
		}
		c.headers = append(c.headers, record.RecordHeader{Key: name, Value: text})
		if c.appendKafkaAttribute(name, text) {
			details |= hasCopy
		}
	} else {
		exact = c.keyExact
	}
	if !exact {
		details |= exactValue
	}
	letter := byte(f.Value.Type())
	if details == 0 {
		c.meta = append(c.meta, letter)
		return
	}
	c.meta = append(c.meta, letter|hasDetails, details)
	if details&exactName != 0 {
		c.meta = appendShort(c.meta, f.Name)
	}
	if details&exactValue != 0 {
		b := f.Value.raw[1:]
		if t := f.Value.Type(); t == TypeArray || t == TypeTable {
			b = b[4:]
		}
		c.meta = append(binary.AppendUvarint(c.meta, uint64(len(b))), b...)
	}
}

// show returns a value's plain form, which is null for void, and whether that form is lossless. The
// result shares the value's or the converter's memory.
func (c *Converter) show(v Value) (text []byte, exact bool) {
	switch v.Type() {
	case TypeText, TypeBytes:
		return v.raw[5:], true
	case TypeVoid:
		return nil, true
	}
	start := len(c.text)
	c.text, exact = appendText(c.text, v)
	return c.text[start:len(c.text):len(c.text)], exact
}

// reader decodes the reserved header. After the first missing field, it returns zeros and sets bad.
type reader struct {
	b   []byte
	bad bool
}

func (r *reader) take(n uint64) []byte {
	if r.bad || n > uint64(len(r.b)) {
		r.bad = true
		return nil
	}
	taken := r.b[:n:n]
	r.b = r.b[n:]
	return taken
}

func (r *reader) uint8() byte {
	if b := r.take(1); b != nil {
		return b[0]
	}
	return 0
}

func (r *reader) short() []byte { return r.take(uint64(r.uint8())) }

func (r *reader) uvarint() uint64 {
	n, size := binary.Uvarint(r.b)
	if r.bad || size <= 0 {
		r.bad = true
		return 0
	}
	r.b = r.b[size:]
	return n
}

// openReserved returns the flags in the first byte of a reserved header, with copiedBit for its
// mark, and a reader of the rest. The reader uses space if that is large enough, and is bad if the
// version is unknown.
func openReserved(value, space []byte) (r reader, flags byte) {
	r, version, first, copied := openMarked(value, space, reservedOne)
	known := byte(hasExchange | hasRoutingKey | noProperties | hasBlindKeys)
	if version > 1 {
		known |= plainAddress | amqpStamped
	}
	r.bad = r.bad || first&^known != version<<4
	flags = first & known
	if copied {
		flags |= copiedBit
	}
	return r, flags
}

// appendExact appends a value from its exact bytes in body, and reports whether they are valid.
func appendExact(dst []byte, letter FieldType, body []byte) (out []byte, ok bool) {
	start := len(dst)
	dst = append(dst, byte(letter))
	if letter == TypeArray || letter == TypeTable {
		dst = binary.BigEndian.AppendUint32(dst, uint32(len(body)))
	}
	dst = append(dst, body...)
	end, err := checkValue(dst, start, 1)
	return dst, err == nil && end == len(dst)
}

// peekFlags returns the flags of the property list in a reserved header, which may be malformed.
func peekFlags(reserved []byte) uint16 {
	first, at := peekFirst(reserved), 1
	if first&noProperties != 0 {
		return 0
	}
	if storesExchange(first) {
		at += 1 + int(ownByte(reserved, at))
	}
	if first&hasRoutingKey != 0 {
		at += 1 + int(ownByte(reserved, at))
	}
	return uint16(ownByte(reserved, at))<<8 | uint16(ownByte(reserved, at+1))
}

// peekFirst returns the first byte of a reserved header, to be tested for flags.
func peekFirst(reserved []byte) byte {
	if isOwnText(reserved) {
		return ownByte(reserved, 0)
	}
	return ownByte(reserved, 0) &^ plainAddress // the bit is part of the version
}

// propertyFlags reads a reserved header as far as the flags of its property list, and returns them.
func (r *reader) propertyFlags(first byte) uint16 {
	if first&noProperties != 0 {
		return 0
	}
	if storesExchange(first) {
		r.short()
	}
	if first&hasRoutingKey != 0 {
		r.short()
	}
	if b := r.take(2); b != nil {
		return binary.BigEndian.Uint16(b)
	}
	return 0
}

// skipEntries skips the reserved header's description of the headers table, and returns the
// details that any entry has, and the number of the entries' plain headers.
func (r *reader) skipEntries() (all byte, headers int) {
	for left := r.uvarint(); left > 0 && !r.bad; left-- {
		headers++
		if r.uint8()&hasDetails == 0 {
			continue
		}
		details := r.uint8()
		all |= details
		headers += bits.OnesCount8(details&hasCopy) - bits.OnesCount8(details&isRecordKey)
		if details&exactName != 0 {
			r.short()
		}
		if details&exactValue != 0 {
			r.take(r.uvarint())
		}
	}
	return all, headers
}
