package message

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"math"
	"slices"
	"unicode/utf8"

	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
)

// SectionsHeader names an entry in the headers table of a message from AMQP 1.0. It keeps what the
// properties of 0-9-1 cannot express, so that a consumer of 1.0 gets the publisher's bytes. Its
// type is TypeBytes, which no text header of Kafka or MQTT ever gets, and its value is base64url
// of:
//
//	uint8    the version, 1
//	uint32   CRC-32C of the properties and of the headers that the broker never changes
//	uint8    the bodyForm
//	uvarint  the number of the body's parts; then for each its size times 2, plus 1 if that was
//	         encoded in four bytes
//	         the message annotations, properties, application properties and footer, as published
//
// A message that has none of these sections, and one data section, needs no such entry. An entry
// that does not match its message is ignored. The headers after it were added by the broker.
const SectionsHeader = "_amqp1"

const (
	sectionsVersion = 1
	// sectionsMax bounds what SectionsHeader keeps, as the usual frame size does in 0-9-1.
	sectionsMax = 128 << 10
	// encodedType is the type property of a message whose body consists of encoded sections.
	encodedType = "amqp-1.0"
)

// bodyForm says how the value of a record becomes the body of a message.
type bodyForm uint8

const (
	formData    bodyForm = iota // a data section for each part
	formString                  // an amqp-value
	formBinary                  // an amqp-value
	formNull                    // an amqp-value
	formAbsent                  // no section
	formEncoded                 // the value consists of the sections
)

var (
	sectionsName = []byte(SectionsHeader)
	// sectionsEntry is how the entry begins in an encoded table.
	sectionsEntry = append(appendShort(nil, sectionsName), byte(TypeBytes))
	castagnoli    = crc32.MakeTable(crc32.Castagnoli)
)

// WithoutSections returns the properties that a publisher of 0-9-1 has sent, with any
// SectionsHeader turned into an ordinary text. It allocates only if there is one.
func WithoutSections(properties []byte) []byte {
	if !bytes.Contains(properties, sectionsEntry) {
		return properties
	}
	properties = bytes.Clone(properties)
	var p Properties
	if p.Parse(properties) == nil { // routing refuses malformed properties
		for it := p.Headers.Fields(); it.Next(); {
			if isSections(it.field.Name, it.field.Value.Type()) {
				it.field.Value.raw[0] = byte(TypeText)
			}
		}
	}
	return properties
}

func isSections(name []byte, letter FieldType) bool {
	return letter == TypeBytes && string(name) == SectionsHeader
}

// isAnnotation reports whether a header of 0-9-1 is a message annotation in 1.0.
func isAnnotation(name []byte) bool { return len(name) >= 2 && name[0] == 'x' && name[1] == '-' }

// plainSum returns the checksum by which SectionsHeader is tied to its message. A Kafka client may
// copy the header to a record whose other headers it has changed.
func plainSum(p *Properties) (sum uint32) {
	flags := p.Flags & readable
	for flag := nextFlag(flags, 0); flag != 0; flag = nextFlag(flags, flag) {
		sum = crc32.Update(sum+uint32(flag), castagnoli, *p.shortString(flag))
	}
	for it := p.Headers.Fields(); it.Next(); {
		if name := it.field.Name; !isAnnotation(name) && !isRouting(name) && string(name) != SectionsHeader {
			sum = crc32.Update(crc32.Update(sum, castagnoli, name), castagnoli, it.field.Value.raw)
		}
	}
	return sum
}

func isRouting(name []byte) bool { return string(name) == "CC" || string(name) == "BCC" }

// unframe returns the body of a message as other protocols get it, and appends its form and its
// parts to layout. usual means that the body is what a record becomes without any layout.
func (s *Sections) unframe(layout []byte) (out, body []byte, form bodyForm, usual bool) {
	switch kind := s.Value.Kind(); {
	case s.bodyCode == 0:
		return append(layout, byte(formAbsent), 0), nil, formAbsent, false
	case s.bodyCode == sectionData:
		form = formData
	case s.bodyCode == sectionSequence, !s.Value.Descriptor().IsNull(),
		kind != amqptype.Null && kind != amqptype.String && kind != amqptype.Binary:
		return append(layout, byte(formEncoded), 0), s.body, formEncoded, false
	case kind == amqptype.Null:
		return append(layout, byte(formNull), 0), nil, formNull, false
	case kind == amqptype.String:
		form = formString
	default:
		form = formBinary
	}
	layout = append(layout, byte(form))
	start, parts := len(layout), uint64(0)
	for rest := s.body; len(rest) > 0 && len(layout) <= sectionsMax; parts++ {
		v := s.Value
		if form == formData {
			v, rest, _ = amqptype.Parse(rest) // Sections.Parse has checked it
		} else {
			rest = nil
		}
		content, _ := v.Bytes()
		size := uint64(len(content)) << 1
		if v.IsWide() {
			size |= 1
		}
		layout = binary.AppendUvarint(layout, size)
		usual = form == formData && parts == 0 && v.IsWide() == (len(content) > math.MaxUint8)
		if parts == 0 {
			body = slices.Clip(content) // so that a second part is appended to a copy
		} else {
			body = append(body, content...)
		}
	}
	var count [binary.MaxVarintLen64]byte
	return slices.Insert(layout, start, binary.AppendUvarint(count[:0], parts)...), body, form, usual
}

type keptSections struct {
	Sections
	form  bodyForm
	parts reader // their sizes
}

// open decodes the value of a SectionsHeader, and reports whether it matches a message. It uses
// space if that is large enough.
func (k *keptSections) open(value, space []byte, p *Properties, body []byte) bool {
	r, _ := openOwn(value, space)
	version, sum := r.uint8(), r.take(4)
	k.form = bodyForm(r.uint8())
	parts, total := r.uvarint(), uint64(0)
	k.parts = r
	for i := uint64(0); i < parts && !r.bad; i++ {
		size := r.uvarint()
		r.bad = r.bad || size>>1 > uint64(len(body)) || size&1 == 0 && size>>1 > math.MaxUint8
		total += size >> 1
	}
	if r.bad || version != sectionsVersion || binary.BigEndian.Uint32(sum) != plainSum(p) {
		return false
	}
	k.parts.b = k.parts.b[:len(k.parts.b)-len(r.b)]
	// Consumers trust the user-id, and only the one among the properties has been checked.
	if k.Parse(r.b) != nil || k.bodyCode != 0 || !bytes.Equal(k.UserID, p.UserID) {
		return false
	}
	whole := total == uint64(len(body))
	switch k.form {
	case formData:
		return whole && parts > 0
	case formString:
		return whole && parts == 1 && utf8.Valid(body)
	case formBinary:
		return whole && parts == 1
	case formNull, formAbsent:
		return whole && parts == 0
	}
	return k.form == formEncoded && parts == 0 && isEncodedBody(body, false)
}

// isEncodedBody reports whether a value consists of the sections of a body, and perhaps a footer.
func isEncodedBody(value []byte, withFooter bool) bool {
	var s Sections
	if s.Parse(value) != nil || s.bodyCode == 0 || &s.body[0] != &value[0] {
		return false
	}
	if withFooter {
		s.seen &^= 1 << (sectionFooter - sectionHeader)
	}
	return s.seen == 1<<(s.bodyCode-sectionHeader)
}

// frame appends to head what precedes the body, and returns the rest of the body's sections.
func (k *keptSections) frame(head, body []byte) (out, rest []byte) {
	code, kind := uint64(sectionValue), amqptype.Binary
	switch k.form {
	case formAbsent, formEncoded:
		return head, body
	case formNull:
		return amqptype.AppendNull(amqptype.AppendDescriptor(head, code)), nil
	case formData:
		code = sectionData
	case formString:
		kind = amqptype.String
	}
	begin := func(dst []byte) ([]byte, int) {
		size := k.parts.uvarint()
		return amqptype.AppendHead(amqptype.AppendDescriptor(dst, code), kind, int(size>>1), size&1 != 0), int(size >> 1)
	}
	head, size := begin(head)
	if len(k.parts.b) == 0 {
		return head, body
	}
	rest = make([]byte, 0, len(body)+8*len(k.parts.b))
	for {
		rest, body = append(rest, body[:size]...), body[size:]
		if len(k.parts.b) == 0 {
			return head, rest
		}
		rest, size = begin(rest)
	}
}
