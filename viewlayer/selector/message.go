package selector

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unsafe"

	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
)

// field is a part of a message that is not an application property.
type field uint8

// The fields begin with those of the properties section, in their order (AMQP 1.0, 3.2.4).
const (
	fieldMessageID field = iota
	fieldUserID
	fieldTo
	fieldSubject
	fieldReplyTo
	fieldCorrelationID
	fieldContentType
	fieldContentEncoding
	fieldExpiry
	fieldCreated
	fieldGroupID
	fieldGroupSequence
	fieldReplyToGroupID

	fieldPriority
	fieldNow
	fieldJMSMessageID
	fieldJMSCorrelationID
	fieldJMSType
	fieldJMSDeliveryMode
	fieldJMSTimestamp
	fieldJMSExpiration
	fieldJMSRedelivered
	fieldJMSDeliveryCount
	fieldCount
)

var (
	jmsFields = map[string]field{
		"JMSMessageID": fieldJMSMessageID, "JMSCorrelationID": fieldJMSCorrelationID, "JMSType": fieldJMSType,
		"JMSPriority": fieldPriority, "JMSDeliveryMode": fieldJMSDeliveryMode, "JMSTimestamp": fieldJMSTimestamp,
		"JMSExpiration": fieldJMSExpiration, "JMSRedelivered": fieldJMSRedelivered, "JMSXDeliveryCount": fieldJMSDeliveryCount,
		"JMSXUserID": fieldUserID, "JMSXGroupID": fieldGroupID, "JMSXGroupSeq": fieldGroupSequence,
	}
	headerFields   = map[string]field{"priority": fieldPriority}
	propertyFields = map[string]field{
		"message_id": fieldMessageID, "user_id": fieldUserID, "to": fieldTo, "subject": fieldSubject, "reply_to": fieldReplyTo,
		"correlation_id": fieldCorrelationID, "content_type": fieldContentType, "content_encoding": fieldContentEncoding,
		"absolute_expiry_time": fieldExpiry, "creation_time": fieldCreated, "group_id": fieldGroupID,
		"group_sequence": fieldGroupSequence, "reply_to_group_id": fieldReplyToGroupID,
	}
	// sqlSections lists the fields of each section. Application properties can have any name.
	sqlSections = map[string]map[string]field{
		"header": headerFields, "h": headerFields, "properties": propertyFields, "p": propertyFields,
		"application_properties": nil, "a": nil,
	}
)

// The positions of fields in the header section (3.2.1).
const headerDurable, headerPriority, headerDeliveryCount = 0, 1, 4

// Message is a selector's view of one message. It decodes each part on first use, so more selectors
// cost little more than their comparisons. It is not safe for concurrent use.
type Message struct {
	head message.Head10
	now  int64

	named    []named // the application properties, then the annotations; sorted if they are many
	hasNamed bool
	fields   [fieldCount]value
	decoded  uint32 // a bit for each of the fields

	terms     []string // borrowed from termBytes
	termBytes []byte
	hasTerms  bool
}

type named struct {
	name  string
	value value
}

const (
	// scannedMax is the number of properties up to which a scan is faster than sorting them.
	scannedMax = 16
	// namedKept limits the number of properties whose memory is reused for the next message.
	namedKept = 512
)

// Reset points m at the next message, without copying its bytes. nowMillis is the result of UTC().
func (m *Message) Reset(head message.Head10, nowMillis int64) {
	clear(m.named)
	if cap(m.named) > namedKept {
		m.named, m.terms, m.termBytes = nil, nil, nil
	}
	m.head, m.now, m.named, m.hasNamed, m.decoded = head, nowMillis, m.named[:0], false, 0
	m.terms, m.termBytes, m.hasTerms = m.terms[:0], m.termBytes[:0], false
}

// property returns an application property. Other protocols' headers that begin with x- are
// annotations in AMQP 1.0, so such a name also finds an annotation.
func (m *Message) property(name string) value {
	if !m.hasNamed {
		m.readNamed()
	}
	if len(m.named) > scannedMax {
		if i, found := slices.BinarySearchFunc(m.named, name, func(n named, name string) int { return strings.Compare(n.name, name) }); found {
			return m.named[i].value
		}
		return value{}
	}
	for i := range m.named {
		if m.named[i].name == name {
			return m.named[i].value
		}
	}
	return value{}
}

func (m *Message) readNamed() {
	for i, section := range [...]amqptype.Value{m.head.ApplicationProperties, m.head.Annotations} {
		for key, v := range section.Entries() {
			name, _ := key.Text()
			if i > 0 && !strings.HasPrefix(borrow(name), "x-") {
				continue
			}
			n := named{borrow(name), valueOf(v)}
			if m.head.Mapped && n.value.kind == kindText {
				n.value.kind = kindUntyped
			}
			m.named = append(m.named, n)
		}
	}
	m.hasNamed = true
	if len(m.named) > scannedMax {
		slices.SortStableFunc(m.named, func(a, b named) int { return strings.Compare(a.name, b.name) })
	}
}

func (m *Message) field(f field) value {
	if m.decoded&(1<<f) == 0 {
		m.fields[f] = m.decode(f)
		m.decoded |= 1 << f
	}
	return m.fields[f]
}

func (m *Message) decode(f field) value {
	header, properties := m.head.Header, m.head.Properties
	switch f {
	case fieldPriority:
		return valueOf(element(header, headerPriority)).or(intValue(message.DefaultPriority10))
	case fieldNow:
		return intValue(m.now)
	case fieldJMSMessageID:
		return jmsID(element(properties, fieldMessageID))
	case fieldJMSCorrelationID:
		return jmsID(element(properties, fieldCorrelationID))
	case fieldJMSType: // AMQP 0-9-1's type property is used if the subject is missing
		return m.field(fieldSubject).or(valueOf(m.head.Annotations.Get("x-basic-type")))
	case fieldJMSDeliveryMode:
		if durable, _ := element(header, headerDurable).Bool(); durable {
			return textValue("PERSISTENT")
		}
		return textValue("NON_PERSISTENT")
	case fieldJMSTimestamp:
		return m.field(fieldCreated).or(intValue(0))
	case fieldJMSExpiration:
		return m.field(fieldExpiry).or(intValue(0))
	case fieldJMSRedelivered:
		return boolValue(m.field(fieldJMSDeliveryCount).bits > 1)
	case fieldJMSDeliveryCount:
		failed, _ := element(header, headerDeliveryCount).Int()
		return intValue(failed + 1)
	}
	return valueOf(element(properties, f))
}

// or returns a default in place of an unknown value.
func (v value) or(otherwise value) value {
	if v.kind == kindUnknown {
		return otherwise
	}
	return v
}

func element(list amqptype.Value, place field) amqptype.Value {
	it := list.Elements()
	for range place {
		it.Next()
	}
	return it.Next()
}

// plainIDPrefix is the prefix that JMS adds to an ID that does not begin with "ID:". The parser
// strips it from values that are compared with an ID, so a selector may use either form.
const plainIDPrefix = "ID:AMQP_NO_PREFIX:"

// jmsID returns an id as the text that JMS shows for it (AMQP JMS Mapping 1.0, 3.2.1.1).
func jmsID(id amqptype.Value) value {
	b, _ := id.Bytes()
	switch n, isNumber := id.Uint(); {
	case isNumber:
		return textValue("ID:AMQP_ULONG:" + strconv.FormatUint(n, 10))
	case id.Kind() == amqptype.UUID:
		return textValue(fmt.Sprintf("ID:AMQP_UUID:%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:]))
	case id.Kind() == amqptype.Binary:
		return textValue(fmt.Sprintf("ID:AMQP_BINARY:%X", b))
	}
	return valueOf(id)
}

func valueOf(v amqptype.Value) value {
	switch v.Kind() {
	case amqptype.Null:
		return value{}
	case amqptype.Bool:
		b, _ := v.Bool()
		return boolValue(b)
	case amqptype.String, amqptype.Symbol, amqptype.Binary, amqptype.UUID:
		b, _ := v.Bytes()
		return textValue(borrow(b))
	case amqptype.Char:
		b, _ := v.Bytes()
		return textValue(string(rune(binary.BigEndian.Uint32(b))))
	}
	if n, ok := v.Int(); ok {
		return intValue(n)
	} else if ms, ok := v.Timestamp(); ok {
		return intValue(ms)
	} else if n, ok := v.Uint(); ok {
		return floatValue(float64(n))
	} else if f, ok := v.Float(); ok {
		return floatValue(f)
	} else if f, ok := v.Decimal(); ok {
		return floatValue(f)
	}
	return value{kind: kindOther}
}

// borrow returns bytes as a string without copying them. The string lasts only until Reset.
func borrow(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }
