package message

import (
	"bytes"

	"github.com/polylog-broker/polylog/logstore/record"
)

// An envelope header that a Kafka producer has sent can be marked as a copy. It still gives a
// matching record its types and properties, but has no other effect: it does not decide whether or
// under which topic MQTT subscribers get the record, nor its dead-letter keys, counters or
// deduplication. If it disagrees with a plain header, the plain header wins. The record's key is
// the producer's.
//
// The mark changes one bit of the version, so that it takes no extra space. Version 2 has the
// highest bit of its layout set, and version 1 becomes version 0.
const (
	copiedBit = 0x80
	// The first byte of version 1 without its flags.
	reservedOne, mqttOne, movedOne = 0x10, 0x10, 0x01
)

// openMarked is openOwn for a header of an envelope. It also reads the first byte, and returns it
// without the mark.
func openMarked(value, space []byte, one byte) (r reader, version, first byte, copied bool) {
	r, version = openOwn(value, space)
	first = r.uint8()
	if version == 1 {
		return r, version, first | one, first&one == 0
	}
	return r, version, first &^ copiedBit, first&copiedBit != 0
}

// markedDigits maps the first character of a text to that of its marked form.
var markedDigits = func() (table [256]byte) {
	for c, digit := range digits {
		table[c] = byte(c)
		if digit != noDigit {
			table[c] = ownEncoding.EncodeToString([]byte{digit<<2 | copiedBit})[0]
		}
	}
	return table
}()

// setMark marks the value of a header, and reports whether that has changed it.
func setMark(value []byte, one byte) bool {
	before := value[0]
	if isOwnText(value) {
		value[0] = markedDigits[before]
	} else {
		value[0] &^= one
	}
	return value[0] != before
}

// Screen checks the envelopes of the records that a Kafka producer sends. Like Impersonates, it
// does not check whether they match.
type Screen struct {
	User         string
	Impersonator bool // the producer may send every user-id
	MarksAll     bool // the envelopes that would have no effect are marked too
}

// Pass marks a record's envelope in the record's own memory. It reports whether that has changed
// anything, and whether the record needs DropOtherUsers. For a record without an envelope it reads
// only one header.
func (s *Screen) Pass(rec *record.Record) (marked, otherUser bool) {
	it := rec.Headers()
	if !it.Next() || !isInFront(it.Header()) {
		return false, false
	}
	if string(it.Header().Key) == MovedHeader {
		if _, _, ok := parseMoved(it.Header()); ok {
			marked = setMark(it.Header().Value, movedOne)
		}
		it.Next()
	}
	switch h := it.Header(); string(h.Key) {
	case ReservedHeader:
		flags := peekFlags(h.Value)
		otherUser = flags&FlagUserID != 0 && !s.Impersonator && !isUser(h.Value, s.User)
		// Without the mark, a key would be mistaken for one that the record.key setting has chosen.
		if (s.MarksAll || rec.Key != nil || reservedDecides(h.Value, flags, &it)) && isUnmarkedReserved(h.Value) {
			marked = setMark(h.Value, reservedOne)
		}
	case MQTTHeader:
		e, ok := parseMQTT(h.Value)
		if ok && (s.MarksAll || e.retain || e.publisher != 0 || e.routed != 0 || ttlAmong(it) != nil) {
			marked = setMark(h.Value, mqttOne) || marked
		}
	}
	return marked, otherUser
}

// isUnmarkedReserved reports whether a reserved header begins with an unmarked version.
func isUnmarkedReserved(reserved []byte) bool {
	if isOwnText(reserved) {
		return ownByte(reserved, 0)&(copiedBit|0x20) == 0x20
	}
	return ownByte(reserved, 0)&reservedOne != 0
}

// reservedDecides reports whether a reserved header has an address, or could overrule one of the
// plain headers behind it.
func reservedDecides(reserved []byte, flags uint16, plain *record.HeaderIter) bool {
	if peekFirst(reserved)&(hasAddress|hasBlindKeys) != 0 {
		return true
	}
	if flags&FlagHeaders == 0 {
		return false
	}
	for plain.Next() {
		switch string(plain.Header().Key) {
		case HeaderPriority, HeaderTTL, SectionsHeader:
			return true
		}
	}
	var space [reservedSpace]byte
	r, first := openReserved(reserved, space[:])
	r.propertyFlags(first)
	details, _ := r.skipEntries()
	return details&(exactName|exactValue) != 0
}

// followText replaces the value at the end of c.out by its plain text, if a Kafka program has
// changed that.
func (c *Converter) followText(at int, text []byte) {
	used := len(c.text)
	shown, _ := c.show(Value{c.out[at:]})
	if !bytes.Equal(shown, text) && !bytes.Equal(validText(shown), text) {
		c.out = appendForeign(c.out[:at], text)
	}
	c.text = c.text[:used]
}

// hasStaleSections reports whether a message has a SectionsHeader that does not match it, or that
// disagrees with the headers which plainSum omits.
func hasStaleSections(d *Delivered) bool {
	var p Properties
	if !bytes.Contains(d.Properties, sectionsEntry) || p.Parse(d.Properties) != nil {
		return false
	}
	var seen headersSeen
	var c AMQP10
	seen.read(p.Headers)
	if !c.kept.open(seen.sections, nil, &p, d.Body) {
		return true
	}
	c.table = beginSized(nil, TypeTable)
	c.readMaps(&c.kept.Sections)
	c.readProperties(&c.kept.Sections)
	_, hasCC := p.Headers.Get("CC") // a dead letter may have lost it
	unsummed := func(t Table) (encoded []byte) {
		for it := t.Fields(); it.Next(); {
			if name := it.field.Name; isAnnotation(name) && !seen.replaces(name) || hasCC && string(name) == "CC" {
				encoded = append(appendShort(encoded, name), it.field.Value.raw...)
			}
		}
		return encoded
	}
	return !bytes.Equal(unsummed(p.Headers), unsummed(Table{endSized(c.table, 0)[1:]}))
}
