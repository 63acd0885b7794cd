package message

import "github.com/polylog-broker/polylog/logstore/record"

// ID identifies a message for deduplication. Bytes is empty if the message has no id.
type ID struct {
	Bytes    []byte
	IsHeader bool // it is the x-deduplication-header, and not a message-id
}

// DedupID returns the id by which a queue recognizes a duplicate of the record with these headers:
// its x-deduplication-header, or else its message-id. AMQP 1.0 has a header for an id that is
// binary or long. A dead letter has no id, so that it can come back to its queue by any route.
func DedupID(headers []record.RecordHeader) ID {
	var own, messageID, otherID []byte
	isFrom10 := false
	for _, h := range headers {
		switch string(h.Key) {
		case HeaderDeath:
			return ID{}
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
		return ID{Bytes: own, IsHeader: true}
	}
	if len(messageID) == 0 && isFrom10 {
		return ID{Bytes: otherID}
	}
	return ID{Bytes: messageID}
}

// DedupID returns the DedupID of the record that the converter has just appended.
func (c *Converter) DedupID() ID { return DedupID(c.headers) }
