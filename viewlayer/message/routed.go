package message

import (
	"unicode/utf8"

	"github.com/polylog-broker/polylog/logstore/record"
)

// omissions lists the headers that a conversion removes or does not add.
type omissions struct {
	// routing adds no HeaderPartition, and removes CC and BCC, which would be treated as routing keys.
	// Those two are removed even if an envelope names them, because a producer can copy or forge an
	// envelope.
	routing bool
	key     bool // HeaderRecordKey
	// copiedKeys removes every routing key for which no publisher's permissions were checked: CC, BCC
	// and the address of a Kafka record, whatever its envelope says, and CC and BCC from MQTT.
	copiedKeys bool
	// answerHeader is the header correlation-id of a Kafka server's reply, if the property has the id.
	answerHeader bool
}

// ToPublished returns the properties and body of the AMQP message that an exchange gets for a Kafka
// record with the timestamp ts. They are valid until the converter's next call, and only while the
// record is valid. Without withKey, the message does not name the record's key.
func (c *Converter) ToPublished(rec record.Record, ts int64, withKey bool) Published {
	return c.toRouted(rec, ts, &Origin{}, omissions{routing: true, key: !withKey})
}

// ToAnswer is ToPublished for the default exchange. exclusive means that the record goes to an
// exclusive queue.
func (c *Converter) ToAnswer(rec record.Record, ts int64, withKey, exclusive bool) Published {
	return c.toRouted(rec, ts, &Origin{Exclusive: exclusive}, omissions{routing: true, key: !withKey, answerHeader: true})
}

func (c *Converter) toRouted(rec record.Record, ts int64, o *Origin, omit omissions) Published {
	var d Delivered
	c.capacity, c.omit, o.ContentType = 0, omit, c.RoutedContentType
	c.convert(rec, ts, o, &d)
	c.omit = omissions{}
	c.deliverProfile(c.RoutedProfile, &d, 0)
	return Published{Properties: d.Properties, Body: d.Body, Tombstone: rec.Value == nil, FromRecord: true}
}

// toRepublish is ToAMQP for a message that the broker will route or store again.
func (c *Converter) toRepublish(rec record.Record, ts int64, o Origin, d *Delivered) error {
	c.KeepSections, c.omit = true, omissions{copiedKeys: true}
	err := c.ToAMQP(rec, ts, o, d)
	c.omit = omissions{}
	return err
}

// AppendRoutingKey appends a key as a routing key that every AMQP client can decode: with U+FFFD
// for each byte that is not UTF-8, and cut between two characters where that makes it too long.
func AppendRoutingKey(dst, key []byte) []byte {
	end := len(dst) + shortStringMax
	if dst = appendValid(dst, key); len(dst) <= end {
		return dst
	}
	for !utf8.RuneStart(dst[end]) {
		end--
	}
	return dst[:end]
}
