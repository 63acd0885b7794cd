package message

import (
	"bytes"
	"encoding/binary"
)

// A framework can expect different headers on AMQP and on Kafka. A profile adapts a message's
// properties before a topic stores it, and again when its record becomes an AMQP message. Kafka
// consumers get the stored bytes, so a profile costs their fetches nothing.

// Profile is a value of the topic setting header.profile. The zero Profile changes nothing.
type Profile uint8

// A profile's functions change a.properties, and write the new headers table.
var profiles = [...]struct {
	name           string
	store, deliver func(a *adapter)
}{
	{name: "none"},
	{"spring", (*adapter).storeSpring, (*adapter).deliverSpring},
	{"faststream", (*adapter).storeFastStream, (*adapter).deliverFastStream},
	{"watermill", nil, (*adapter).deliverWatermill},
}

// ProfileNames returns the names of all profiles. Each name's index is its Profile.
func ProfileNames() (names []string) {
	for _, p := range profiles {
		names = append(names, p.name)
	}
	return names
}

type adapter struct {
	properties        Properties
	choosesKey        bool // the topic has record.key
	table, value, out []byte
	spring            springTypes
}

// ApplyProfile adapts a message for a topic that will store it. choosesKey means that the topic has
// record.key. The new properties are valid until the converter applies a profile again.
func (c *Converter) ApplyProfile(profile Profile, m *Published, choosesKey bool) {
	m.Properties = c.adapt(profiles[profile].store, m.Properties, choosesKey)
}

// deliverProfile adapts a converted record, unless it would then exceed a limit above 0.
func (c *Converter) deliverProfile(profile Profile, d *Delivered, limit int) {
	if adapted := c.adapt(profiles[profile].deliver, d.Properties, false); limit == 0 || len(adapted) <= limit {
		d.Properties = adapted
	}
}

// adapt returns malformed properties unchanged, for the conversion to reject. It also skips a
// message from AMQP 1.0 with SectionsHeader, which is valid only with the original headers.
func (c *Converter) adapt(rule func(*adapter), properties []byte, choosesKey bool) []byte {
	if rule == nil || bytes.Contains(properties, sectionsEntry) {
		return properties
	}
	if c.adapter == nil {
		c.adapter = new(adapter)
	}
	a := c.adapter
	p := &a.properties
	*p = Properties{}
	if p.Parse(properties) != nil {
		return properties
	}
	a.table, a.choosesKey = beginSized(a.table[:0], TypeTable), choosesKey
	rule(a)
	if p.Headers = (Table{endSized(a.table, 0)[1:]}); !p.Headers.IsEmpty() {
		p.Flags |= FlagHeaders
	}
	var err error
	if a.out, err = p.AppendTo(a.out[:0]); err != nil || len(a.table) > TableBytesMax {
		return properties
	}
	return a.out
}

func (a *adapter) add(name []byte, v Value) { a.table = append(appendShort(a.table, name), v.raw...) }

func (a *adapter) addText(name, text []byte) {
	a.table = append(appendShort(a.table, name), byte(TypeText))
	a.table = append(binary.BigEndian.AppendUint32(a.table, uint32(len(text))), text...)
}

// setProperty copies the header that was added last into a property, if it is a short text.
func (a *adapter) setProperty(flag uint16, v Value) {
	if text, ok := v.Text(); ok && len(text) <= shortStringMax {
		a.properties.Flags |= flag
		*a.properties.shortString(flag) = a.table[len(a.table)-len(text):] // v may be overwritten
	}
}

const fastStreamID = "correlation_id"

// storeFastStream leaves out null headers, because FastStream skips a record that has one.
func (a *adapter) storeFastStream() {
	p, hasID := &a.properties, false
	for it := p.Headers.Fields(); it.Next(); {
		if f := it.field; !f.Value.IsVoid() {
			a.add(f.Name, f.Value)
			hasID = hasID || string(f.Name) == fastStreamID
		}
	}
	// For the response to a Kafka request, answerFramework adds the caller's own ID.
	if _, isResponse := frameworkHeader(p.CorrelationID); !isResponse && !hasID && p.Has(FlagCorrelationID) {
		a.addText([]byte(fastStreamID), p.CorrelationID)
	}
}

// deliverFastStream keeps an existing property, which may route a response (frameworks.go).
func (a *adapter) deliverFastStream() {
	for it := a.properties.Headers.Fields(); it.Next(); {
		a.add(it.field.Name, it.field.Value)
		if string(it.field.Name) == fastStreamID && !a.properties.Has(FlagCorrelationID) {
			a.setProperty(FlagCorrelationID, it.field.Value)
		}
	}
}

// deliverWatermill turns the broker's headers into strings, because Watermill requeues a message
// with any other type forever.
func (a *adapter) deliverWatermill() {
	for it := a.properties.Headers.Fields(); it.Next(); {
		switch f := it.field; string(f.Name) {
		case HeaderRecordKey, HeaderStreamOffset, HeaderPartition, HeaderTimestampMs, HeaderTombstone,
			HeaderAcquiredCount, HeaderDeliveryCount, HeaderOmitted, HeaderDeath, headerOmittedAnnotations:
			a.value, _ = appendText(a.value[:0], f.Value)
			a.addText(f.Name, a.value)
		default:
			a.add(f.Name, f.Value)
		}
	}
}
