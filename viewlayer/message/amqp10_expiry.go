package message

import (
	"bytes"
	"strconv"

	"github.com/polylog-broker/polylog/logstore/record"
)

// A TTL counts from a message's arrival in its queue, which a delay postpones. JMS counts it from
// the send, and sends the resulting end as its absolute-expiry-time.

// ShortenTTL sets a message's TTL after its delay, so that the TTL ends no later than the
// absolute-expiry-time. A message without an absolute-expiry-time is unchanged.
func (m *Published) ShortenTTL(nowMillis int64) (err error) {
	var p Properties
	if !bytes.Contains(m.Properties, sectionsEntry) || p.Parse(m.Properties) != nil {
		return nil
	}
	var seen headersSeen
	var kept keptSections
	seen.read(p.Headers)
	if !kept.open(seen.sections, nil, &p, m.Body) {
		return nil
	}
	ttl := int64(TTLMax)
	if p.Has(FlagExpiration) {
		ttl, _ = ParseExpiration(p.Expiration)
	}
	if kept.expiresBy(nowMillis + ttl) {
		p.Flags |= FlagExpiration
		p.Expiration = strconv.AppendInt(nil, max(0, kept.expiry-nowMillis), 10)
		m.Properties, err = p.AppendTo(nil)
	}
	return err
}

// ArrivedExpired reports whether a record has no TTL left because its absolute-expiry-time had
// passed when it was stored. Any other TTL of 0 still lets a waiting consumer have the message.
func ArrivedExpired(rec record.Record, ts int64) bool {
	if ttl, ok := ExpirationOf(rec); !ok || ttl > 0 {
		return false
	}
	var c AMQP10
	return c.FromRecord(rec, ts, Origin{}, new(Delivered10)) == nil && c.isKept && c.kept.expiresBy(ts)
}

// expiresBy treats an absolute-expiry-time of 0 as unset, as JMS does.
func (s *Sections) expiresBy(millis int64) bool { return s.expiry > 0 && s.expiry <= millis }
