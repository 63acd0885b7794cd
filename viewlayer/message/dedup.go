package message

import "github.com/polylog-broker/polylog/logstore/record"

// DedupID returns the id by which a queue recognizes a duplicate of the record with these headers:
// its x-deduplication-header, or else its message-id. AMQP 1.0 has a header for an id that is
// binary or long. A dead letter has no id, so that it can come back to its queue by any route.
func DedupID(headers []record.RecordHeader) []byte {
	var own, messageID, otherID []byte
	isFrom10 := false
	for _, h := range headers {
		switch string(h.Key) {
		case HeaderDeath:
			return nil
		case "x-deduplication-header":
			own = h.Value
		case "message-id":
			messageID = h.Value
		case headerMessageID:
			otherID = h.Value
		case SectionsHeader:
			isFrom10 = true
		}
	}
	if len(own) > 0 {
		return own
	}
	if len(messageID) == 0 && isFrom10 {
		return otherID
	}
	return messageID
}

// DedupID returns the DedupID of the record that the converter has just appended.
func (c *Converter) DedupID() []byte { return DedupID(c.headers) }
