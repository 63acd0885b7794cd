package message

import (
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

// ExpirationOf returns a stored message's own TTL in milliseconds: AMQP's expiration property,
// MQTT's message expiry or HeaderTTL. ok is false if the record has no valid one.
func ExpirationOf(rec record.Record) (ms int64, ok bool) {
	var space [reservedSpace]byte
	e := judge(&rec, space[:], nil, nil)
	return e.expiration(&rec)
}

// expiration is like ExpirationOf, for a record whose envelope was already checked.
func (e *envelope) expiration(rec *record.Record) (ms int64, ok bool) {
	text := e.amqp.expiration
	if e.source != fromAMQP {
		text = ttlAmong(rec.Headers())
	}
	if e.mqtt.expires && (text == nil || !e.copied) {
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

func parseTTL(h record.RecordHeader) (ms int64, ok bool) {
	if string(h.Key) != HeaderTTL || len(h.Value) > shortStringMax {
		return 0, false
	}
	return ParseExpiration(h.Value)
}
