package message

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"strconv"

	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
)

// AMQP10 converts the messages of AMQP 1.0. They pass through the form of 0-9-1 in both directions,
// so that every rule about properties and headers applies to them too. It reuses its buffers and is
// not safe for concurrent use. The zero value is ready for use.
type AMQP10 struct {
	properties Properties
	table      []byte // the type letter and the headers table
	texts      []byte // property strings; earlier slices stay valid when it grows
	layout     []byte // the layout of SectionsHeader
	out        []byte // the property list, or the sections around a body

	converter Converter
	message   Delivered
	kept      keptSections
	isKept    bool   // kept matches the last message
	headEnds  [4]int // the end offsets of Head10's sections in out
	hasGroup  bool
}

// The annotations and headers by which RabbitMQ maps the two versions of AMQP.
const (
	annotationCC        = "x-cc"
	annotationDeaths    = "x-opt-deaths"
	annotationType      = "x-basic-type"
	headerMessageID     = "x-message-id"
	headerCorrelationID = "x-correlation-id"
	queuesPrefix        = "/queues/"
)

var ccName, encodedTypeName = []byte("CC"), []byte(encodedType)

// ToPublished sets the properties and the body of p. They are valid until the next call, and no
// longer than the sections. The error is a *PropertiesError.
func (c *AMQP10) ToPublished(s *Sections, p *Published) (err error) {
	// The sizes are checked first, so that a refused message makes no buffer grow.
	size := s.MessageAnnotations.Size() + s.properties.Size() + s.ApplicationProperties.Size() + s.footer.Size()
	layout, body, form, usual := s.unframe(append(c.layout[:0], sectionsVersion, 0, 0, 0, 0))
	if c.layout = layout; size+len(layout) > sectionsMax {
		return &PropertiesError{At: -1, Reason: fmt.Sprintf("the message's sections other than the body exceed %d bytes", sectionsMax)}
	}
	if len(s.UserID) > shortStringMax {
		return &PropertiesError{At: -1, Reason: fmt.Sprintf("the user-id has more than %d bytes", shortStringMax)}
	}
	props := &c.properties
	*props = Properties{}
	c.table, c.texts = beginSized(c.table[:0], TypeTable), c.texts[:0]
	c.readHeader(s)
	c.readMaps(s)
	c.readProperties(s)
	if form == formEncoded {
		c.set(FlagType, encodedTypeName)
	}
	for _, section := range [...]amqptype.Value{s.MessageAnnotations, s.properties, s.ApplicationProperties, s.footer} {
		c.layout = appendSection(c.layout, section)
	}
	if !usual || len(c.layout) > len(layout) {
		props.Headers = Table{endSized(c.table, 0)[1:]}
		binary.BigEndian.PutUint32(c.layout[1:], plainSum(props))
		c.table = appendShort(c.table, sectionsName)
		c.table = endSized(ownEncoding.AppendEncode(beginSized(c.table, TypeBytes), c.layout), len(c.table))
		props.Flags, props.Headers = props.Flags|FlagHeaders, Table{endSized(c.table, 0)[1:]}
	}
	c.out, err = props.AppendTo(c.out[:0])
	p.Properties, p.Body = c.out, body
	*props = Properties{} // an idle converter must not hold on to a large message
	return err
}

// set sets a property, unless its text is absent or too long.
func (c *AMQP10) set(flag uint16, text []byte) {
	if text != nil && len(text) <= shortStringMax {
		c.properties.Flags |= flag
		*c.properties.shortString(flag) = text
	}
}

// setAppended sets a property to what has been appended to c.texts.
func (c *AMQP10) setAppended(flag uint16, texts []byte) {
	c.set(flag, texts[len(c.texts):])
	c.texts = texts
}

func (c *AMQP10) addField(name []byte, v amqptype.Value) {
	if len(name) <= FieldNameMax {
		c.table = appendFieldValue(appendShort(c.table, name), v, 1)
	}
}

func (c *AMQP10) readHeader(s *Sections) {
	props := &c.properties
	props.Flags, props.DeliveryMode = FlagDeliveryMode, 1
	if s.Durable {
		props.DeliveryMode = Persistent
	}
	if priority, ok := s.priority.Uint(); ok {
		props.Flags, props.Priority = props.Flags|FlagPriority, uint8(priority)
	}
	if ttl, ok := s.ttl.Uint(); ok {
		c.setAppended(FlagExpiration, strconv.AppendUint(c.texts, ttl, 10))
	}
}

// readMaps makes headers of the annotations and the application properties, and gives the record
// the group-id as its key unless one of them names a key.
func (c *AMQP10) readMaps(s *Sections) {
	hasKey := false
	for key, v := range s.MessageAnnotations.Entries() {
		switch name, _ := key.Text(); string(name) {
		case annotationCC:
			c.addField(ccName, v)
		case annotationType:
			text, _ := v.Text()
			c.set(FlagType, text)
		case HeaderExchange, HeaderRoutingKey, HeaderDeath, annotationDeaths: // left over from an earlier delivery
		case annotationDelay: // the delay is removed when the message is delivered
		default:
			if isAnnotation(name) {
				hasKey = hasKey || string(name) == HeaderRecordKey && !v.IsNull()
				c.addField(name, v)
			}
		}
	}
	for key, v := range s.ApplicationProperties.Entries() {
		if name, _ := key.Text(); !isRouting(name) && string(name) != SectionsHeader {
			hasKey = hasKey || string(name) == HeaderRecordKey && !v.IsNull()
			c.addField(name, v)
		}
	}
	if !hasKey && len(s.groupID) > 0 {
		c.table = appendForeignField(c.table, recordKeyName, s.groupID)
	}
}

// HasGroup reports whether the message has a group-id, which is its record's key unless HasKey.
func (s *Sections) HasGroup() bool { return len(s.groupID) > 0 }

// HasKey reports whether the message names its record's key.
func (s *Sections) HasKey() bool {
	return !s.MessageAnnotations.Get(HeaderRecordKey).IsNull() || !s.ApplicationProperties.Get(HeaderRecordKey).IsNull()
}

func (c *AMQP10) readProperties(s *Sections) {
	c.set(FlagContentType, s.contentType)
	c.set(FlagContentEncoding, s.contentEncoding)
	c.set(FlagUserID, s.UserID)
	c.set(FlagAppID, s.groupID)
	c.readID(FlagMessageID, headerMessageID, s.MessageID)
	c.readID(FlagCorrelationID, headerCorrelationID, s.CorrelationID)
	if id, _ := s.CorrelationID.Bytes(); s.CorrelationID.Kind() == amqptype.Binary && hasTextForm(id) {
		c.setAppended(FlagCorrelationID, appendTextForm(c.texts, id))
	}
	if queue, ok := bytes.CutPrefix(s.ReplyTo, []byte(queuesPrefix)); ok {
		c.setAppended(FlagReplyTo, appendUnescaped(c.texts, queue))
	} else if a, ok := replyAddress(s.ReplyTo); ok && a.Exchange == "" && a.Key != "" {
		c.setAppended(FlagReplyTo, append(c.texts, a.Key...))
	} else {
		c.set(FlagReplyTo, s.ReplyTo)
	}
	if ms, ok := s.created.Timestamp(); ok && ms >= 0 && ms/1000 <= lastFormable {
		c.properties.Flags, c.properties.Timestamp = c.properties.Flags|FlagTimestamp, uint64(ms/1000)
	}
}

// readID makes a property of an id, or a header if it has no short text.
func (c *AMQP10) readID(flag uint16, header string, id amqptype.Value) {
	content, _ := id.Bytes()
	_, isText := id.Text()
	switch n, isNumber := id.Uint(); {
	case id.IsNull():
	case isNumber:
		c.setAppended(flag, strconv.AppendUint(c.texts, n, 10))
	case id.Kind() == amqptype.UUID:
		c.setAppended(flag, appendUUID(append(c.texts, uuidPrefix...), content))
	case isText && len(content) <= shortStringMax:
		c.set(flag, content)
	case id.Kind() == amqptype.Binary:
		c.table = appendShort(c.table, []byte(header))
		c.table = endSized(append(beginSized(c.table, TypeBytes), content...), len(c.table))
	default:
		c.addField([]byte(header), id)
	}
}

// appendUnescaped appends a part of an address without its percent-encoding.
func appendUnescaped(dst, part []byte) []byte {
	for len(part) > 0 {
		b, size := [1]byte{part[0]}, 1
		if part[0] == '%' && len(part) >= 3 {
			if _, err := hex.Decode(b[:], part[1:3]); err == nil {
				size = 3
			}
		}
		dst, part = append(dst, b[0]), part[size:]
	}
	return dst
}

func appendEscaped(dst, name []byte) []byte {
	const upperHex = "0123456789ABCDEF"
	for _, b := range name {
		if 'a' <= b|0x20 && b|0x20 <= 'z' || '0' <= b && b <= '9' || b == '-' || b == '.' || b == '_' || b == '~' {
			dst = append(dst, b)
		} else {
			dst = append(dst, '%', upperHex[b>>4], upperHex[b&15])
		}
	}
	return dst
}
