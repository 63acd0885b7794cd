package message

import (
	"bytes"
	"encoding/binary"
	"math/bits"
	"unicode/utf8"

	"github.com/polylog-broker/polylog/logstore/record"
)

// A record's envelope consists of the broker's leading headers: an optional MovedHeader, followed
// by ReservedHeader or MQTTHeader. Kafka programs may copy them to records that they do not
// describe. Only judge decides whether an envelope is valid, and every reader calls it.

// source is the protocol that a record is treated as coming from.
type source uint8

const (
	fromKafka source = iota // it has no envelope, or one that does not match
	fromAMQP
	fromMQTT
)

// envelope is the result of judge. It shares the record's memory and judge's buffer.
type envelope struct {
	source source
	copied bool              // its ReservedHeader or MQTTHeader is marked as a copy (copied.go)
	moved  bool              // the record was requeued to the tail
	plain  record.HeaderIter // the headers after the envelope
	count  int               // how many of those belong to the message, excluding its address and schema ID

	amqp amqpEnvelope
	mqtt mqttEnvelope
}

// amqpEnvelope is what a matching ReservedHeader says.
type amqpEnvelope struct {
	exchange, routingKey []byte
	expiration           []byte // nil if there is none
	blind                BlindKeys
	priority             int
	first                byte // the flags of its first byte
}

// reservedSpace is a stack buffer for the layout of a reserved header, even a dead letter's.
const reservedSpace = 512

// judge decides whether a record's envelope matches it, and uses space if that is large enough.
// A caller that wants the property list of an AMQP message passes a converter and an origin, and
// gets the list in c.out from the same walk. Others pass nil for both.
func judge(rec *record.Record, space []byte, c *Converter, o *Origin) (e envelope) {
	it, count := rec.Headers(), rec.HeaderCount()
	next := it
	next.Next()
	if _, copied, ok := parseMoved(next.Header()); ok {
		e.moved, it, count = !copied, next, count-1
		next.Next()
	}
	switch h := next.Header(); string(h.Key) {
	case ReservedHeader:
		if e.amqp, e.count = matchAMQP(rec, h.Value, space, next, count-1, c, o); e.count >= 0 {
			e.source, e.copied, e.plain = fromAMQP, e.amqp.first&copiedBit != 0, next
			return e
		}
	case MQTTHeader:
		var ok bool
		if e.mqtt, ok = parseMQTT(h.Value); ok {
			e.source, e.copied, it, count = fromMQTT, e.mqtt.copied, next, count-1
			if e.mqtt.stamped && withoutStamp(it, count) >= 0 {
				count--
			}
		}
	}
	e.plain, e.count = it, count
	return e
}

// IsFromKafka reports whether a record is known to be a Kafka producer's, and not a message that
// the broker has stored for a client of AMQP or MQTT.
func IsFromKafka(rec record.Record) bool {
	var space [reservedSpace]byte
	e := judge(&rec, space[:], nil, nil)
	return e.source == fromKafka || e.copied
}

// IsFromAMQP reports whether the broker has stored a record for a message that it has routed.
func IsFromAMQP(rec record.Record) bool {
	var space [reservedSpace]byte
	e := judge(&rec, space[:], nil, nil)
	return e.source == fromAMQP && !e.copied
}

// matchAMQP checks a ReservedHeader against the count headers that follow it, which plain walks. It
// returns how many of those hold entries and properties, or -1 if the header does not match.
func matchAMQP(rec *record.Record, reserved, space []byte, plain record.HeaderIter, count int, c *Converter, o *Origin) (e amqpEnvelope, own int) {
	r, first := openReserved(reserved, space)
	if first&amqpStamped != 0 {
		count = withoutStamp(plain, count)
	}
	if r.bad || count < 0 {
		return e, -1
	}
	var ok bool
	if e.exchange, e.routingKey, r, ok = readAddress(r, first, rec.Key, plain, count); !ok {
		return e, -1
	}
	var flags uint16
	if first&noProperties == 0 {
		if b := r.take(2); b != nil {
			flags = binary.BigEndian.Uint16(b)
		}
	}
	binaryID := flags&(FlagCorrelationID|storedBinaryID) == FlagCorrelationID|storedBinaryID
	if binaryID {
		flags &^= storedBinaryID
	}
	entries := 0
	if table := r; flags&FlagHeaders != 0 {
		_, entries = table.skipEntries()
	}
	own, e.first, e.priority = entries+bits.OnesCount16(flags&readable), first, NoPriority
	shown := count - addressHeaders(first) - own
	if r.bad || shown != 0 && !areShown(plain, own, shown, flags) || flags&flagContinued != 0 || flags&FlagHeaders == 0 && rec.Value == nil {
		return e, -1
	}
	properties := plain // the properties follow the entries
	if flags&readable != 0 {
		for range entries {
			properties.Next()
		}
	}
	out, copied := flags, first&copiedBit != 0
	if copied { // the producer's own headers win
		if e.priority = priorityAmong(plain); e.priority != NoPriority {
			out |= FlagPriority
		}
		if e.expiration = ttlAmong(plain); e.expiration != nil {
			out |= FlagExpiration
		}
	}
	if c != nil {
		c.dropsKeys = c.omit.routing || c.omit.copiedKeys && (copied || first&hasAddress == 0)
		c.owesKey = rec.Key != nil && !c.omit.key && (copied || c.omit.routing)
		if o.reported() || o.Streamed || c.owesKey {
			out |= FlagHeaders
		}
		c.out = binary.BigEndian.AppendUint16(c.out[:0], out)
	}
	for flag := nextFlag(out, 0); flag != 0; flag = nextFlag(out, flag) {
		switch {
		case flag&readable != 0:
			properties.Next()
			h := properties.Header()
			if h.Value == nil || len(h.Value) > shortStringMax || readableProperty(h.Key) != flag {
				return e, -1
			}
			if binaryID && flag == FlagCorrelationID {
				c.putBinaryID(h.Value, flags, o != nil && o.Exclusive && len(e.exchange) == 0)
			} else {
				c.putShort(h.Value)
			}
		case flag == FlagHeaders:
			if c != nil {
				c.openTable(o)
			}
			if flags&FlagHeaders != 0 && !matchEntries(&r, rec, plain, entries, copied, c) {
				return e, -1
			}
			if c != nil {
				if c.owesKey { // it follows SectionsHeader, so that AMQP 1.0 consumers get it too
					c.appendRecordKey(rec.Key)
				}
				c.appendPlace(o)
				c.closeTable(o)
			}
		case flag == FlagDeliveryMode:
			c.put(r.uint8())
		case flag == FlagPriority:
			if flags&flag != 0 {
				if stored := r.uint8(); e.priority == NoPriority {
					e.priority = int(stored)
				}
			}
			c.put(byte(e.priority))
		case flag == FlagExpiration:
			if flags&flag != 0 {
				if stored := r.short(); e.expiration == nil {
					e.expiration = stored
				}
			}
			c.putShort(e.expiration)
		case flag == FlagTimestamp:
			c.put(r.take(8)...)
		default:
			c.putShort(r.short())
		}
	}
	if first&hasBlindKeys != 0 {
		e.blind = r.blindKeys()
	}
	if r.bad || len(r.b) > 0 {
		return e, -1
	}
	return e, own
}

// put adds to the property list, unless judge was called without a converter.
func (c *Converter) put(b ...byte) {
	if c != nil {
		c.out = append(c.out, b...)
	}
}

// putShort adds a short string to the property list, as put does.
func (c *Converter) putShort(text []byte) {
	if c != nil {
		c.out = appendShort(c.out, text)
	}
}

// matchEntries reports whether the entries of the headers table match the next count plain headers,
// and the record's value.
func matchEntries(r *reader, rec *record.Record, plain record.HeaderIter, count int, copied bool, c *Converter) bool {
	valueFits := rec.Value != nil
	for left := r.uvarint(); left > 0; left-- {
		letter, details := r.uint8(), byte(0)
		if letter&hasDetails != 0 {
			letter, details = letter&^hasDetails, r.uint8()
			if details == 0 || details&^knownDetails != 0 {
				return false
			}
		}
		name, text := recordKeyName, rec.Key
		if details&isRecordKey == 0 {
			plain.Next()
			name, text, count = plain.Header().Key, plain.Header().Value, count-1
		} else if text == nil {
			return false
		}
		if details&hasCopy != 0 {
			count--
			if !plain.Next() || !isKafkaAttribute(plain.Header(), name, text) {
				return false
			}
		}
		if count < 0 || !utf8.Valid(name) { // appendEntry writes no such name
			return false
		}
		valueFits = valueFits || isTombstoneEntry(name, FieldType(letter), text)
		var exact []byte
		if details&exactName != 0 {
			if stored := r.short(); !copied || bytes.Equal(validText(stored), name) {
				name = stored
			}
		}
		if details&exactValue != 0 {
			exact = r.take(r.uvarint())
		}
		switch kind := FieldType(letter); {
		case r.bad || len(name) > FieldNameMax:
			return false
		case c == nil:
			if !isValue(kind, text, exact) {
				return false
			}
		case isSections(name, kind) && details == 0 && text != nil && !c.KeepSections:
			c.hadSections = true
		default:
			mark, ok := len(c.out), false
			if c.out, ok = appendValue(appendShort(c.out, name), kind, text, exact); !ok {
				return false
			}
			isKey := details&isRecordKey != 0
			if copied && (exact != nil || isKey) {
				c.followText(mark+1+len(name), text)
			}
			if isKey && c.omit.key || !isKey && c.owesKey && string(name) == HeaderRecordKey {
				c.out = c.out[:mark]
				continue
			}
			c.owesKey = c.owesKey && !isKey
			c.keepEntry(mark, name)
		}
	}
	return !r.bad && count == 0 && valueFits
}

// appendValue appends the value of an entry: the exact one, or with nil the one that its plain text
// stands for. It reports whether that is a value of the type.
func appendValue(dst []byte, letter FieldType, text, exact []byte) (out []byte, ok bool) {
	if exact != nil {
		return appendExact(dst, letter, exact)
	}
	return appendPlain(dst, letter, text)
}

func appendPlain(dst []byte, letter FieldType, text []byte) (out []byte, ok bool) {
	switch {
	case letter == TypeVoid:
		return append(dst, byte(letter)), text == nil
	case text == nil:
		return dst, false
	}
	return parseText(dst, letter, text)
}

// isValue is appendValue without the value.
func isValue(letter FieldType, text, exact []byte) (ok bool) {
	switch {
	case exact != nil:
		var space [reservedSpace]byte
		_, ok = appendExact(space[:0], letter, exact)
	case letter == TypeText, letter == TypeBytes:
		ok = text != nil
	default:
		var widest [1 + 8]byte
		_, ok = appendPlain(widest[:0], letter, text)
	}
	return ok
}
