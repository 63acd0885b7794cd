package message

import (
	"encoding/binary"
	"math/bits"
	"slices"
	"unicode/utf8"

	"github.com/polylog-broker/polylog/logstore/record"
)

// ReservedHeader is the name of the header that makes a record an AMQP message. It is the first
// header, or the second after MovedHeader; anywhere else it is an ordinary one. The plain headers
// follow it: the entries of the message's headers table in their order, except the one that is the
// record's key, then the readable properties in the order of their flags, then the address (see
// address.go). The reserved header holds the rest. See ownheader.go for its two versions.
//
//	uint8    0001 bpkx in version 1, 0s1a bpkx in version 2
//	         s: a stamp (schema.go), a: plain address, b: BCC keys, p: no properties, k: a routing key, x: an exchange
//	short    if x, unless a without k: the exchange, not empty (short: a uint8 length, and the bytes)
//	short    if k: the routing key; without a and k it is the record's key (with x; null is the
//	         empty one) or the topic's name (without x)
//	         if not p:
//	uint16   the flags of the property list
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
// Integers are big-endian, uvarints as in Protocol Buffers. A record whose reserved header has another version, does not end where it should, or does not fit
// the plain headers is a record that did not come from AMQP, and its reserved header is an ordinary one.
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

// appendEntry writes an entry of the headers table: its plain header, unless it is the record's key, and what the reserved header says of it.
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

// show returns the plain form of a value, null for void, and whether it says all. It lies in the value itself or in the converter's memory.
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

// reader takes the reserved header apart. After the first thing that is not there, all is zero and bad is set.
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

// openReserved returns the flags in the first byte of a reserved header, and a reader of the rest.
// The reader uses space if that is large enough, and is bad if the version is unknown.
func openReserved(value, space []byte) (r reader, flags byte) {
	r, version := openOwn(value, space)
	known := byte(hasExchange | hasRoutingKey | noProperties | hasBlindKeys)
	if version > 1 {
		known |= plainAddress | amqpStamped
	}
	first := r.uint8()
	r.bad = r.bad || first&^known != version<<4
	return r, first & known
}

// home makes d the AMQP message that the record is, and tells whether it is one. plain walks the headers behind the reserved one, of which there are count.
// What it left in c.out if it is none means nothing.
func (c *Converter) home(rec record.Record, reserved []byte, plain record.HeaderIter, count int, o *Origin, d *Delivered) bool {
	if rec.Value == nil {
		return false
	}
	c.decoded = slices.Grow(c.decoded[:0], len(reserved))
	r, first := openReserved(reserved, c.decoded)
	unstamped := count
	if first&amqpStamped != 0 {
		unstamped = withoutStamp(plain, count)
	}
	if r.bad || unstamped < 0 || !c.readAddress(&r, first, rec.Key, plain, unstamped, o, d) {
		return false
	}
	c.address = addressHeaders(first) + count - unstamped
	var flags uint16
	if first&noProperties == 0 {
		if b := r.take(2); b != nil {
			flags = binary.BigEndian.Uint16(b)
		}
	}
	entries := count - c.address - bits.OnesCount16(flags&readable)
	if r.bad || entries < 0 || flags&flagContinued != 0 {
		return false
	}
	properties := plain // behind the entries
	if flags&readable != 0 {
		for range entries {
			properties.Next()
		}
	}
	out := flags
	if o.told() || o.Streamed {
		out |= FlagHeaders
	}
	c.out = binary.BigEndian.AppendUint16(c.out[:0], out)
	for flag := nextFlag(out, 0); flag != 0; flag = nextFlag(out, flag) {
		switch {
		case flag&readable != 0:
			properties.Next()
			h := properties.Header()
			if h.Value == nil || len(h.Value) > shortStringMax || readableProperty(h.Key) != flag {
				return false
			}
			c.out = appendShort(c.out, h.Value)
		case flag == FlagHeaders:
			c.openTable(o)
			if flags&FlagHeaders != 0 && !c.homeEntries(&r, rec.Key, &plain, entries) {
				return false
			}
			c.appendPlace(o)
			c.closeTable(o)
			entries = 0
		case flag == FlagDeliveryMode, flag == FlagPriority:
			c.out = append(c.out, r.uint8())
		case flag == FlagTimestamp:
			c.out = append(c.out, r.take(8)...)
		default:
			c.out = appendShort(c.out, r.short())
		}
	}
	if d.blind = nil; first&hasBlindKeys != 0 {
		d.blind = r.blindKeys()
	}
	if r.bad || len(r.b) > 0 || entries > 0 {
		return false
	}
	d.Properties, d.Body = c.out, rec.Value
	return true
}

// homeEntries appends the entries of the headers table, of which count have a plain header, and tells whether they fit their plain headers.
func (c *Converter) homeEntries(r *reader, key []byte, plain *record.HeaderIter, count int) bool {
	for left := r.uvarint(); left > 0; left-- {
		letter, details := r.uint8(), byte(0)
		if letter&hasDetails != 0 {
			letter, details = letter&^hasDetails, r.uint8()
			if details == 0 || details&^knownDetails != 0 {
				return false
			}
		}
		var name, text []byte
		if details&isRecordKey != 0 {
			if name, text = recordKeyName, key; key == nil {
				return false
			}
		} else {
			if count == 0 {
				return false
			}
			count--
			plain.Next()
			name, text = plain.Header().Key, plain.Header().Value
			if !utf8.Valid(name) {
				return false // appendEntry writes no such name
			}
		}
		if details&hasCopy != 0 {
			if count == 0 || !plain.Next() || !isKafkaAttribute(plain.Header(), name, text) {
				return false
			}
			count--
		}
		if details&exactName != 0 {
			name = r.short()
		}
		if r.bad || len(name) > FieldNameMax {
			return false
		}
		if isSections(name, FieldType(letter)) && details == 0 && text != nil && !c.KeepSections {
			continue
		}
		mark := len(c.out)
		c.out = appendShort(c.out, name)
		ok := false
		switch {
		case details&exactValue != 0:
			c.out, ok = appendExact(c.out, FieldType(letter), r.take(r.uvarint()))
		case FieldType(letter) == TypeVoid:
			c.out, ok = append(c.out, letter), text == nil
		case text != nil:
			c.out, ok = parseText(c.out, FieldType(letter), text)
		}
		if !ok {
			return false
		}
		c.keepEntry(mark, name)
	}
	return !r.bad && count == 0
}

// appendExact appends a value of which body are the exact bytes, and tells whether they are one.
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
