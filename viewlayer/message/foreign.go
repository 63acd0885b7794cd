package message

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/polylog-broker/polylog/logstore/record"
)

// foreign holds the buffers for the headers of a record that did not come from AMQP.
type foreign struct {
	headers []foreignHeader
	byName  []int32 // indexes into headers, sorted by name and then by position
	names   []byte  // the names that had to be made UTF-8

	priority   int
	expiration []byte   // nil if there is none
	digits     [12]byte // buffer for an expiration of up to TTLMax

	correlation []byte // the property correlation-id
	textForm    []byte
	replyTo     []byte // the property, if a framework's header gives it
}

type foreignHeader struct {
	name, value []byte
	next        int32  // index of the next header with the same name, or 0 if there is none
	repeats     bool   // an earlier header has the same name, and this value is delivered with it
	dropped     bool   // a header that the broker adds replaces this one
	property    uint16 // the property it becomes
}

// collect reads the record's headers, and decides how each is converted.
func (f *foreign) collect(it record.HeaderIter, set func(name []byte) bool) (properties uint16) {
	f.headers, f.byName, f.names = f.headers[:0], f.byName[:0], f.names[:0]
	f.priority, f.expiration, f.replyTo = NoPriority, nil, nil
	for it.Next() {
		h := it.Header()
		if priority := parsePriority(h); priority != NoPriority {
			f.priority = priority
		}
		if _, ok := parseTTL(h); ok {
			f.expiration = h.Value
		}
		f.byName = append(f.byName, int32(len(f.headers)))
		f.headers = append(f.headers, foreignHeader{name: f.fieldName(h.Key), value: h.Value})
	}
	slices.SortFunc(f.byName, func(i, j int32) int {
		if n := bytes.Compare(f.headers[i].name, f.headers[j].name); n != 0 {
			return n
		}
		return cmp.Compare(i, j)
	})
	for at, i := range f.byName {
		h := &f.headers[i]
		if at > 0 {
			if before := &f.headers[f.byName[at-1]]; bytes.Equal(before.name, h.name) {
				before.next, h.repeats, before.property = i, true, 0
			}
		}
		h.dropped = set(h.name)
		if !h.repeats && h.value != nil && len(h.value) <= shortStringMax && utf8.Valid(h.value) {
			h.property = readableProperty(h.name)
		}
	}
	for i := range f.headers {
		properties |= f.headers[i].property
	}
	return properties
}

// property returns the value of a property that collect found.
func (f *foreign) property(flag uint16) []byte {
	if flag == FlagCorrelationID {
		return f.correlation
	}
	if flag == FlagReplyTo && f.replyTo != nil {
		return f.replyTo
	}
	for i := range f.headers {
		if f.headers[i].property == flag {
			return f.headers[i].value
		}
	}
	return nil
}

func (f *foreign) lastValue(h *foreignHeader) []byte {
	for h.next != 0 {
		h = &f.headers[h.next]
	}
	return h.value
}

// keepsOnlyLast reports whether a repeated header keeps its last value, rather than an array.
func keepsOnlyLast(name []byte) bool {
	switch string(name) {
	case "traceparent", "tracestate", "baggage", "b3", "uber-trace-id":
		// Two tracing libraries in one producer may each add these headers. A consumer's library fails on
		// an array, and would use the last value in Kafka.
		return true
	case HeaderPriority, HeaderTTL, HeaderDelay: // a producer may append its own header to copied ones
		return true
	}
	return false
}

// fieldName returns a header's name as every AMQP client can decode it: UTF-8, and cut between two
// characters if it is too long for a field.
func (f *foreign) fieldName(name []byte) []byte {
	name = name[:min(len(name), FieldNameMax+utf8.UTFMax)]
	if !utf8.Valid(name) {
		start := len(f.names)
		f.names = appendValid(f.names, name)
		name = f.names[start:]
	}
	if len(name) <= FieldNameMax {
		return name
	}
	end := FieldNameMax
	for !utf8.RuneStart(name[end]) {
		end--
	}
	return name[:end]
}

// abroad converts a record that did not come from AMQP to the message d. It iterates over the
// record's headers.
func (c *Converter) abroad(rec record.Record, e *envelope, ts int64, o *Origin, d *Delivered) {
	*d = Delivered{RoutingKey: c.topicKey(o), Body: rec.Value}
	tombstone, timed := rec.Value == nil, ts != noTime
	showKey := rec.Key != nil && !c.omit.key
	var deliveryMode uint8
	if e.source == fromMQTT {
		deliveryMode = deliveryModeOf(e.mqtt.qos)
		c.addressMQTT(e, rec.Key, d)
	}
	flags := FlagHeaders | c.foreign.collect(e.plain, func(name []byte) bool {
		switch string(name) {
		case HeaderRecordKey:
			return showKey
		case HeaderStreamOffset:
			return o.Retained
		case HeaderPartition:
			return true
		case HeaderTimestampMs:
			return timed
		case HeaderTombstone:
			return tombstone
		}
		return e.mqtt.stamped && bytes.Equal(name, stampName)
	})
	if c.foreign.correlate(o.Exclusive && len(d.Exchange) == 0 && c.isAnswer(flags), c.omit.answerHeader) {
		flags |= FlagCorrelationID
	}
	if e.source != fromMQTT {
		flags |= c.foreign.addressFramework(e.plain)
	}
	suppliesType := o.ContentType != "" && flags&FlagContentType == 0 && e.source != fromMQTT && !tombstone
	if suppliesType {
		flags |= FlagContentType
	}
	if ts >= 0 && ts/1000 <= lastFormable { // the dates of Python and .NET end with the year 9999
		flags |= FlagTimestamp
	}
	if deliveryMode != 0 {
		flags |= FlagDeliveryMode
	}
	if c.foreign.priority != NoPriority {
		flags |= FlagPriority
	}
	if e.mqtt.expires && (c.omit.routing || c.omit.copiedKeys) { // the new record has no MQTTHeader
		ms, _ := e.expiration(&rec)
		c.foreign.expiration = strconv.AppendInt(c.foreign.digits[:0], min(ms, TTLMax), 10)
	}
	if c.foreign.expiration != nil {
		flags |= FlagExpiration
	}
	c.out = binary.BigEndian.AppendUint16(c.out[:0], flags)
	for flag := nextFlag(flags, 0); flag != 0; flag = nextFlag(flags, flag) {
		switch {
		case flag == FlagHeaders:
			c.openTable(o)
			if showKey {
				c.appendRecordKey(rec.Key)
			}
			if o.Retained {
				c.out = appendInt64(c.out, HeaderStreamOffset, o.Offset)
			}
			if !c.omit.routing {
				c.out = appendInt64(c.out, HeaderPartition, int64(o.Partition))
			}
			if timed {
				c.out = appendInt64(c.out, HeaderTimestampMs, ts)
			}
			if tombstone {
				c.out = append(appendShort(c.out, tombstoneName), byte(TypeBool), 1)
			}
			c.foreignEntries()
			c.appendEventAttributes()
			c.closeTable(o)
		case flag == FlagContentType && suppliesType:
			c.out = append(append(c.out, byte(len(o.ContentType))), o.ContentType...)
		case flag == FlagDeliveryMode:
			c.out = append(c.out, deliveryMode)
		case flag == FlagPriority:
			c.out = append(c.out, uint8(c.foreign.priority))
		case flag == FlagExpiration:
			c.out = appendShort(c.out, c.foreign.expiration)
		case flag == FlagTimestamp:
			c.out = binary.BigEndian.AppendUint64(c.out, uint64(ts/1000))
		default:
			c.out = appendShort(c.out, c.foreign.property(flag))
		}
	}
	d.Properties = c.out
}

// noTime is what Kafka's producers send for a record without a time.
const noTime = -1

var tombstoneName = []byte(HeaderTombstone)

// foreignEntries appends the headers that became no property.
func (c *Converter) foreignEntries() {
	for i := range c.foreign.headers {
		h := &c.foreign.headers[i]
		if h.dropped || h.repeats || h.property != 0 {
			continue
		}
		mark := len(c.out)
		if h.next == 0 || keepsOnlyLast(h.name) {
			c.out = appendForeignField(c.out, h.name, c.foreign.lastValue(h))
		} else {
			c.out = append(appendShort(c.out, h.name), byte(TypeArray), 0, 0, 0, 0)
			start := len(c.out)
			for {
				c.out = appendForeign(c.out, h.value)
				if h.next == 0 {
					break
				}
				h = &c.foreign.headers[h.next]
			}
			binary.BigEndian.PutUint32(c.out[start-4:], uint32(len(c.out)-start))
		}
		c.keepEntry(mark, c.foreign.headers[i].name)
	}
}

func appendForeignField(dst, name, value []byte) []byte {
	return appendForeign(appendShort(dst, name), value)
}

// appendForeign appends a value as a long string if it is UTF-8, as a byte array if it is not, and
// as void if it is null. Clients decode long strings, but pass byte arrays through.
func appendForeign(dst, value []byte) []byte {
	if value == nil {
		return append(dst, byte(TypeVoid))
	}
	letter := TypeText
	if !utf8.Valid(value) {
		letter = TypeBytes
	}
	dst = append(dst, byte(letter))
	return append(binary.BigEndian.AppendUint32(dst, uint32(len(value))), value...)
}
