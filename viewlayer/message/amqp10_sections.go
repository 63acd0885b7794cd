package message

import (
	"errors"
	"fmt"
	"math"

	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
)

// The descriptors of the sections of an AMQP 1.0 message (part 3.2 of the specification).
const (
	sectionHeader = 0x70 + iota
	sectionDeliveryAnnotations
	sectionAnnotations
	sectionProperties
	sectionApplicationProperties
	sectionData
	sectionSequence
	sectionValue
	sectionFooter
)

var sectionCodes = map[string]uint64{
	"amqp:header:list":                sectionHeader,
	"amqp:delivery-annotations:map":   sectionDeliveryAnnotations,
	"amqp:message-annotations:map":    sectionAnnotations,
	"amqp:properties:list":            sectionProperties,
	"amqp:application-properties:map": sectionApplicationProperties,
	"amqp:data:binary":                sectionData,
	"amqp:amqp-sequence:list":         sectionSequence,
	"amqp:amqp-value:*":               sectionValue,
	"amqp:footer:map":                 sectionFooter,
}

// Sections is a checked message of AMQP 1.0, and shares the bytes that were parsed. A nil slice and
// a null value are absent.
type Sections struct {
	Durable                                 bool
	MessageID, CorrelationID                amqptype.Value
	UserID, To, Subject, ReplyTo            []byte
	DeliveryAnnotations, MessageAnnotations amqptype.Value
	ApplicationProperties                   amqptype.Value
	Value                                   amqptype.Value // of a body that is an amqp-value

	priority, ttl, created                amqptype.Value
	contentType, contentEncoding, groupID []byte
	expiry                                int64 // the absolute-expiry-time, or 0

	properties, footer amqptype.Value
	seen               uint16 // a bit for each kind of section
	body               []byte // its sections, encoded
	bodyCode           uint64 // 0 without a body
}

// Parse checks a whole message, and allocates nothing. After an error s is undefined.
func (s *Sections) Parse(payload []byte) error {
	*s = Sections{}
	var last uint64
	var parser amqptype.Parser
	for len(payload) > 0 {
		v, rest, err := parser.Parse(payload)
		if err != nil {
			return err
		}
		code, _ := v.Code(sectionCodes)
		if code < sectionHeader || code > sectionFooter {
			return errors.New("the message has an unknown section")
		}
		size := len(payload) - len(rest)
		switch isBody := code >= sectionData && code <= sectionValue; {
		case code == last && (code == sectionData || code == sectionSequence):
			s.body = s.body[:len(s.body)+size]
		case s.has(code), isBody && s.bodyCode != 0:
			return fmt.Errorf("the section %#x repeats, or begins a second body", code)
		case isBody:
			s.body, s.bodyCode = payload[:size], code
		}
		if !s.take(code, v) {
			return fmt.Errorf("the section %#x, or a field of it, has the wrong type", code)
		}
		s.seen |= 1 << (code - sectionHeader)
		payload, last = rest, code
	}
	return nil
}

// DefaultPriority10 is the priority of a message of AMQP 1.0 that names none.
const DefaultPriority10 = 4

var defaultPriority10 = amqptype.MustParse(amqptype.AppendUbyte(nil, DefaultPriority10))

// NamePriority gives the message the default priority, and reports false if it has one already.
func (s *Sections) NamePriority() bool {
	if !s.priority.IsNull() {
		return false
	}
	s.priority = defaultPriority10
	return true
}

func (s *Sections) has(code uint64) bool { return s.seen&(1<<(code-sectionHeader)) != 0 }

// take records a section, and reports whether its types are valid. A consumer's library would fail
// on a wrong type at every delivery.
func (s *Sections) take(code uint64, v amqptype.Value) (ok bool) {
	switch code {
	case sectionHeader:
		return s.takeHeader(v)
	case sectionProperties:
		return s.takeProperties(v)
	case sectionData:
		return v.Kind() == amqptype.Binary && v.Bare().Descriptor().IsNull()
	case sectionSequence:
		return v.Kind() == amqptype.List
	case sectionValue:
		s.Value = v.Bare()
		return true
	case sectionDeliveryAnnotations:
		s.DeliveryAnnotations = v
	case sectionAnnotations:
		s.MessageAnnotations = v
	case sectionApplicationProperties:
		s.ApplicationProperties = v
	case sectionFooter:
		s.footer = v
	}
	for key := range v.Entries() {
		_, isText := key.Text()
		if _, isNumber := key.Uint(); !isText && (!isNumber || code == sectionApplicationProperties) {
			return false
		}
	}
	return v.Kind() == amqptype.Map || v.IsNull()
}

// sectionFields reads the fields of a header or of properties.
type sectionFields struct {
	amqptype.Iter
	wrong bool
}

// next returns the next field, whose kind must be null or lie between two others.
func (f *sectionFields) next(first, last amqptype.Kind) amqptype.Value {
	v := f.Next()
	if kind := v.Kind(); kind != amqptype.Null && (kind < first || kind > last) {
		f.wrong = true
	}
	return v
}

func (f *sectionFields) text() []byte {
	text, _ := f.next(amqptype.String, amqptype.Symbol).Text()
	return text
}

func (f *sectionFields) number(most uint64) amqptype.Value {
	v := f.Next()
	if n, ok := v.Uint(); !v.IsNull() && (!ok || n > most) {
		f.wrong = true
	}
	return v
}

func (s *Sections) takeHeader(v amqptype.Value) bool {
	f := sectionFields{Iter: v.Elements()}
	s.Durable, _ = f.next(amqptype.Bool, amqptype.Bool).Bool()
	s.priority, s.ttl = f.number(math.MaxUint8), f.number(math.MaxUint32)
	return v.Kind() == amqptype.List && !f.wrong
}

func (s *Sections) takeProperties(v amqptype.Value) bool {
	f := sectionFields{Iter: v.Elements()}
	s.properties = v
	s.MessageID = f.next(amqptype.Ubyte, amqptype.Symbol)
	s.UserID, _ = f.next(amqptype.Binary, amqptype.Binary).Bytes()
	s.To, s.Subject, s.ReplyTo = f.text(), f.text(), f.text()
	s.CorrelationID = f.next(amqptype.Ubyte, amqptype.Symbol)
	s.contentType, s.contentEncoding = f.text(), f.text()
	s.expiry, _ = f.next(amqptype.Timestamp, amqptype.Timestamp).Timestamp()
	s.created = f.next(amqptype.Timestamp, amqptype.Timestamp)
	s.groupID = f.text()
	f.number(math.MaxUint32) // group-sequence
	f.text()                 // reply-to-group-id
	if len(s.UserID) == 0 {
		s.UserID = nil // some libraries send an empty user-id to mean none
	}
	return v.Kind() == amqptype.List && !f.wrong
}

// appendSection appends a section as it was encoded, unless it is null.
func appendSection(dst []byte, section amqptype.Value) []byte {
	if section.IsNull() {
		return dst
	}
	return section.AppendTo(dst)
}
