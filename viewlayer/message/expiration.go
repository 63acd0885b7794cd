package message

import (
	"encoding/binary"
	"math/bits"
	"strconv"

	"github.com/polylog-broker/polylog/logstore/record"
)

// TTLMax is the longest time to live in milliseconds: ten years, as in RabbitMQ.
const TTLMax int64 = 315_360_000_000

// HeaderTTL is the Kafka header that sets a record's expiration. The first valid one counts.
const HeaderTTL = "x-message-ttl"

// ParseExpiration returns the milliseconds of an expiration property. ok is false unless the text
// is a decimal number from 0 to TTLMax.
func ParseExpiration(text []byte) (ms int64, ok bool) {
	ms, err := strconv.ParseInt(string(text), 10, 64)
	return ms, err == nil && ms >= 0 && ms <= TTLMax
}

// reservedSpace is room on the stack for the layout of a reserved header, even a dead letter's.
const reservedSpace = 512

// IsUnmarked reports whether a record is sure to have neither a MovedHeader nor an expiration. It
// reads one header, and saves a queue the calls of MovedOf and ExpirationOf for most messages.
func IsUnmarked(rec *record.Record) bool {
	it := rec.Headers()
	if !it.Next() {
		return true
	}
	h := it.Header()
	if string(h.Key) != ReservedHeader {
		return false
	}
	first, at := ownByte(h.Value, 0), 1
	if !isOwnText(h.Value) {
		first &^= plainAddress // the bit is part of the version
	}
	if storesExchange(first) {
		at += 1 + int(ownByte(h.Value, at))
	}
	if first&hasRoutingKey != 0 {
		at += 1 + int(ownByte(h.Value, at))
	}
	return first&noProperties != 0 || uint16(ownByte(h.Value, at))<<8&FlagExpiration == 0
}

// ExpirationOf returns a stored message's own TTL in milliseconds: AMQP's expiration property,
// MQTT's message expiry or HeaderTTL. ok is false if the record has no valid one.
func ExpirationOf(rec record.Record) (ms int64, ok bool) {
	value := reservedOf(rec)
	if value == nil {
		return foreignExpiration(rec.Headers())
	}
	var space [reservedSpace]byte
	r, first := openReserved(value, space[:])
	flags := r.propertyFlags(first)
	if flags&FlagExpiration == 0 {
		return 0, false
	}
	if flags&FlagHeaders != 0 {
		r.skipEntries()
	}
	r.take(uint64(bits.OnesCount16(flags & (FlagDeliveryMode | FlagPriority)))) // one byte each
	return ParseExpiration(r.short())
}

func foreignExpiration(it record.HeaderIter) (ms int64, ok bool) {
	for !ok && it.Next() {
		h := it.Header()
		if ms, ok = parseTTL(h); string(h.Key) == MQTTHeader {
			var m MQTT
			m.parseHeader(h)
			ms, ok = 1000*int64(m.Expiry), m.Expires
		}
	}
	return ms, ok
}

// parseTTL returns the milliseconds of a valid HeaderTTL.
func parseTTL(h record.RecordHeader) (ms int64, ok bool) {
	if string(h.Key) != HeaderTTL || len(h.Value) > shortStringMax {
		return 0, false
	}
	return ParseExpiration(h.Value)
}

// reservedOf returns the value of a record's reserved header, or nil.
func reservedOf(rec record.Record) []byte {
	it := rec.Headers()
	if !it.Next() || string(it.Header().Key) == MovedHeader && !it.Next() {
		return nil
	}
	if h := it.Header(); string(h.Key) == ReservedHeader {
		return h.Value
	}
	return nil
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
