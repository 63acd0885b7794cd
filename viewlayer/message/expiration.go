package message

import (
	"encoding/binary"
	"strconv"

	"github.com/polylog-broker/polylog/logstore/record"
)

// TTLMax is the longest time to live in milliseconds: ten years, as in RabbitMQ.
const TTLMax int64 = 315_360_000_000

// HeaderTTL is the Kafka header that sets a record's expiration. The last valid one counts.
const HeaderTTL = "x-message-ttl"

// ParseExpiration returns the milliseconds of an expiration property. ok is false unless the text
// is a decimal number from 0 to TTLMax.
func ParseExpiration(text []byte) (ms int64, ok bool) {
	ms, err := strconv.ParseInt(string(text), 10, 64)
	return ms, err == nil && ms >= 0 && ms <= TTLMax
}

// IsUnmarked reports whether a record is sure to have neither a MovedHeader nor an expiration,
// whether or not its envelope matches. It decodes no layout, and saves a queue the calls of MovedOf
// and ExpirationOf for most messages.
func IsUnmarked(rec *record.Record) bool {
	it := rec.Headers()
	if !it.Next() {
		return true
	}
	h := it.Header()
	return string(h.Key) == ReservedHeader && peekFlags(h.Value)&FlagExpiration == 0 && ttlAmong(it) == nil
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

// ExpirationOf returns a stored message's own TTL in milliseconds: AMQP's expiration property,
// MQTT's message expiry or HeaderTTL. ok is false if the record has no valid one.
func ExpirationOf(rec record.Record) (ms int64, ok bool) {
	var space [reservedSpace]byte
	e := judge(&rec, space[:], nil, nil)
	return e.expiration(&rec)
}

// expiration is ExpirationOf for a record that has been judged.
func (e *envelope) expiration(rec *record.Record) (ms int64, ok bool) {
	text := e.amqp.expiration
	if e.source != fromAMQP {
		text = ttlAmong(rec.Headers())
	}
	if e.mqtt.expires {
		return 1000 * int64(e.mqtt.expiry), true
	}
	if text == nil {
		return 0, false
	}
	return ParseExpiration(text)
}

// ttlAmong returns the value of the last valid HeaderTTL, or nil.
func ttlAmong(it record.HeaderIter) (last []byte) {
	for it.Next() {
		if _, ok := parseTTL(it.Header()); ok {
			last = it.Header().Value
		}
	}
	return last
}

// parseTTL returns the milliseconds of a valid HeaderTTL.
func parseTTL(h record.RecordHeader) (ms int64, ok bool) {
	if string(h.Key) != HeaderTTL || len(h.Value) > shortStringMax {
		return 0, false
	}
	return ParseExpiration(h.Value)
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

// skipEntries skips the reserved header's description of the headers table.
func (r *reader) skipEntries() {
	for left := r.uvarint(); left > 0 && !r.bad; left-- {
		if r.uint8()&hasDetails == 0 {
			continue
		}
		details := r.uint8()
		if details&exactName != 0 {
			r.short()
		}
		if details&exactValue != 0 {
			r.take(r.uvarint())
		}
	}
}
