package message

import (
	"encoding/binary"
	"math"
	"strconv"
	"unicode/utf8"

	"github.com/polylog-broker/polylog/logstore/record"
)

// MQTT is an application message of MQTT. A nil property is absent.
type MQTT struct {
	Topic, Payload  []byte
	ContentType     []byte
	ResponseTopic   []byte
	CorrelationData []byte
	User            []record.RecordHeader // the user properties, in order
	// Publisher identifies a client that does not want its own messages back. It is 0 for others.
	Publisher uint64
	Expiry    uint32 // seconds from the record's timestamp, if Expires is set
	Expires   bool
	QoS       uint8
	Retain    bool
	UTF8      bool // the payload format indicator
	// Routed says that TopicExchange routes the message to the topic of the log that stores it.
	Routed Routed
	// Stamp names the schema of the payload for Kafka's consumers, if it is set (schema.go). Reading
	// a record does not fill this field.
	Stamp []byte
}

// Routed says which part of an MQTT message's record holds the MQTT topic, from which AMQP
// consumers get their routing key. With the zero value they get the queue's name.
type Routed uint8

// The possible locations of the MQTT topic in a record.
const (
	RoutedByKey Routed = 1 + iota
	RoutedByFirstProperty
)

// MQTTHeader is the name of the header that makes a record an MQTT message. It comes first. The
// user properties follow it, and then content-type, reply-to and correlation-id.
//
//	uint8    vvvv urqq: version (see ownheader.go), UTF-8 payload, retain, QoS
//	uint8    sbbp ecrt: stamp, Routed, publisher, expiry, correlation data, response topic, content type
//	uvarint  if e: the message expiry interval
//	uvarint  if p: the publisher
const MQTTHeader = "_mqtt"

const (
	mqttQoSMask = 3
	mqttRetain  = 4
	mqttUTF8    = 8

	mqttNamedMask    = 7 // a bit for each of mqttNames
	mqttHasExpiry    = 8
	mqttHasPublisher = 16
	mqttRoutedShift  = 5 // releases that do not know these two bits ignore them
)

var (
	mqttHeaderName = []byte(MQTTHeader)
	mqttNames      = [...][]byte{[]byte("content-type"), []byte("reply-to"), []byte("correlation-id")}
)

// named returns the properties that are stored under mqttNames.
func (m *MQTT) named() [len(mqttNames)]*[]byte {
	return [...]*[]byte{&m.ContentType, &m.ResponseTopic, &m.CorrelationData}
}

// AppendMQTT appends a message that an MQTT client published to a batch; now is its arrival in
// milliseconds. The error is a *TooLargeError, and the batch is unchanged then.
func (c *Converter) AppendMQTT(b *record.Builder, now int64, m *MQTT) error {
	c.meta = append(c.meta[:0], c.ownVersion()<<4|m.QoS, byte(m.Routed)<<mqttRoutedShift)
	if m.Retain {
		c.meta[0] |= mqttRetain
	}
	if m.UTF8 {
		c.meta[0] |= mqttUTF8
	}
	if m.Expires {
		c.meta[1] |= mqttHasExpiry
		c.meta = binary.AppendUvarint(c.meta, uint64(m.Expiry))
	}
	if m.Publisher != 0 {
		c.meta[1] |= mqttHasPublisher
		c.meta = binary.AppendUvarint(c.meta, m.Publisher)
	}
	c.headers = append(c.headers[:0], record.RecordHeader{Key: mqttHeaderName})
	c.headers = appendFrameworkHeader(append(c.headers, m.User...), m.CorrelationData)
	for i, value := range m.named() {
		if *value != nil {
			c.meta[1] |= 1 << i
			c.headers = append(c.headers, record.RecordHeader{Key: mqttNames[i], Value: *value})
		}
	}
	if len(m.Stamp) > 0 {
		c.meta[1] |= mqttStamped
		c.headers = append(c.headers, record.RecordHeader{Key: stampName, Value: m.Stamp})
	}
	c.headers[0].Value = c.ownValue()
	value := m.Payload
	if value == nil {
		value = noFields[:0] // an empty payload is not a tombstone
	}
	return appendRecord(b, now, m.Topic, value, c.headers)
}

// mqttEnvelope is a decoded MQTTHeader. Its fields match those of the type MQTT.
type mqttEnvelope struct {
	publisher                      uint64
	expiry                         uint32
	qos                            uint8
	named                          uint8 // a bit for each of mqttNames
	routed                         Routed
	expires, retain, utf8, stamped bool
	copied                         bool
}

func parseMQTT(value []byte) (e mqttEnvelope, ok bool) {
	var space [2 + 2*binary.MaxVarintLen64]byte
	r, version, first, copied := openMarked(value, space[:], mqttOne)
	has := r.uint8()
	var expiry, publisher uint64
	if has&mqttHasExpiry != 0 {
		expiry = r.uvarint()
	}
	if has&mqttHasPublisher != 0 {
		publisher = r.uvarint()
	}
	if r.bad || len(r.b) > 0 || first>>4 != version || first&mqttQoSMask > 2 ||
		expiry > math.MaxUint32 {
		return e, false
	}
	return mqttEnvelope{
		qos: first & mqttQoSMask, retain: first&mqttRetain != 0, utf8: first&mqttUTF8 != 0, copied: copied,
		expires: has&mqttHasExpiry != 0, expiry: uint32(expiry), publisher: publisher,
		routed: Routed(has &^ mqttStamped >> mqttRoutedShift), stamped: has&mqttStamped != 0, named: has & mqttNamedMask,
	}, true
}

// deliveryModeOf returns transient (1) for QoS 0, and persistent (2) for QoS 1 and 2.
func deliveryModeOf(qos uint8) uint8 { return min(qos+1, 2) }

// addressMQTT gives d the address of an MQTT message that TopicExchange has routed.
func (c *Converter) addressMQTT(e *envelope, key []byte, d *Delivered) {
	var topic []byte
	if it := e.plain; e.mqtt.routed == RoutedByKey {
		topic = key
	} else if e.mqtt.routed == RoutedByFirstProperty && it.Next() {
		topic = it.Header().Value
	}
	// A Kafka client may have copied the header to a record with any key.
	if len(topic) > 0 && len(topic) <= shortStringMax && utf8.Valid(topic) {
		c.key = AppendSwapped(c.key[:0], topic)
		d.Exchange, d.RoutingKey = topicExchangeName, c.key
	}
}

var topicExchangeName = []byte(TopicExchange)

// Republish converts an MQTT message to the AMQP message p that queues bound to TopicExchange get.
// p is valid until the converter's next call. It reports false if the topic is too long for a
// routing key.
func (c *Converter) Republish(m *MQTT, p *Published) bool {
	if len(m.Topic) > shortStringMax {
		return false
	}
	c.key = AppendSwapped(c.key[:0], m.Topic)
	c.headers = append(c.headers[:0], m.User...)
	props := Properties{Flags: FlagDeliveryMode, DeliveryMode: deliveryModeOf(m.QoS)}
	for i, value := range m.named() {
		switch {
		case *value == nil:
		case value == &m.CorrelationData && needsTextForm(*value):
			c.foreign.textForm = appendTextForm(c.foreign.textForm[:0], *value)
			props.Flags, props.CorrelationID = props.Flags|FlagCorrelationID, c.foreign.textForm
			c.headers = append(c.headers, record.RecordHeader{Key: mqttNames[i], Value: *value})
		case len(*value) <= shortStringMax && utf8.Valid(*value):
			flag := readableProperty(mqttNames[i])
			props.Flags |= flag
			*props.shortString(flag) = *value
		default:
			c.headers = append(c.headers, record.RecordHeader{Key: mqttNames[i], Value: *value})
		}
	}
	if m.Expires {
		c.text = strconv.AppendInt(c.text[:0], 1000*int64(m.Expiry), 10)
		props.Flags, props.Expiration = props.Flags|FlagExpiration, c.text
	}
	if priority := m.Priority(); priority != NoPriority {
		props.Flags, props.Priority = props.Flags|FlagPriority, uint8(priority)
	}
	if len(c.headers) > 0 {
		props.Flags, props.Headers = props.Flags|FlagHeaders, c.tableOf(c.headers)
	}
	var err error
	c.out, err = props.AppendTo(c.out[:0])
	*p = Published{Exchange: topicExchangeName, RoutingKey: c.key, Properties: c.out, Body: m.Payload}
	return err == nil
}

// tableOf returns headers as a field table. It omits those that do not fit, and CC and BCC, which
// would be treated as routing keys.
func (c *Converter) tableOf(headers []record.RecordHeader) Table {
	c.meta, c.foreign.names = append(c.meta[:0], 0, 0, 0, 0), c.foreign.names[:0]
	for _, h := range headers {
		longer := appendForeignField(c.meta, c.foreign.fieldName(h.Key), h.Value)
		if len(longer) <= TableBytesMax && string(h.Key) != "CC" && string(h.Key) != "BCC" {
			c.meta = longer
		}
	}
	binary.BigEndian.PutUint32(c.meta, uint32(len(c.meta)-4))
	t, _, _ := ParseTable(c.meta) // well formed by construction
	return t
}
