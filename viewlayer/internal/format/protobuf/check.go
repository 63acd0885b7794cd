package protobuf

import (
	"slices"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/polylog-broker/polylog/viewlayer/internal/format"
)

// message is what the encoding of a message depends on.
type message struct {
	fields   map[protowire.Number]*field
	required []*field
}

type field struct {
	name     string
	kind     protoreflect.Kind
	wire     protowire.Type
	packable bool
	required int      // its index in message.required, or -1
	message  *message // nil for a scalar
}

// addMessages adds the messages that a payload can name, and all that they use.
func (s *schema) addMessages(all protoreflect.MessageDescriptors) {
	for i := range all.Len() {
		s.addMessage(all.Get(i))
		s.addMessages(all.Get(i).Messages())
	}
}

func (s *schema) addMessage(d protoreflect.MessageDescriptor) *message {
	if m := s.messages[d]; m != nil {
		return m
	}
	m := &message{fields: map[protowire.Number]*field{}}
	s.messages[d] = m
	for i := range d.Fields().Len() {
		from := d.Fields().Get(i)
		f := &field{name: string(from.Name()), kind: from.Kind(), wire: wireType(from.Kind()), required: -1}
		f.packable = from.IsList() && from.Message() == nil && f.wire != protowire.BytesType
		if from.Cardinality() == protoreflect.Required {
			f.required, m.required = len(m.required), append(m.required, f)
		}
		if from.Message() != nil {
			f.message = s.addMessage(from.Message())
		}
		m.fields[from.Number()] = f
	}
	return m
}

func wireType(k protoreflect.Kind) protowire.Type {
	switch k {
	case protoreflect.StringKind, protoreflect.BytesKind, protoreflect.MessageKind:
		return protowire.BytesType
	case protoreflect.Fixed32Kind, protoreflect.Sfixed32Kind, protoreflect.FloatKind:
		return protowire.Fixed32Type
	case protoreflect.Fixed64Kind, protoreflect.Sfixed64Kind, protoreflect.DoubleKind:
		return protowire.Fixed64Type
	case protoreflect.GroupKind:
		return protowire.StartGroupType
	}
	return protowire.VarintType
}

func (s *schema) Check(payload []byte, indexes []int) error {
	found, err := s.find(indexes)
	if err == nil {
		_, err = s.messages[found].check(payload, 0, 0)
	}
	if err != nil {
		return err
	}
	return nil
}

// unknownGroup stands for a group that the schema lacks.
var unknownGroup = &message{}

// check walks the fields of a message. Those of a group end with the end tag of its number, and
// check then returns what follows. Unknown fields are accepted, as in every decoder.
func (m *message) check(b []byte, group protowire.Number, depth int) (rest []byte, err *format.MismatchError) {
	if depth > format.DepthMax {
		return nil, format.TooDeep()
	}
	var few [32]bool
	seen := few[:min(len(few), len(m.required))]
	if len(m.required) > len(few) {
		seen = make([]bool, len(m.required))
	}
	for len(b) > 0 || group != 0 {
		number, wire, n := protowire.ConsumeTag(b)
		if n < 0 || number > protowire.MaxValidNumber {
			return nil, format.Mismatch("is not Protobuf: a field has no valid tag")
		}
		b = b[n:]
		if wire == protowire.EndGroupType && number == group {
			break
		}
		f := m.fields[number]
		switch {
		case f != nil:
			if b, err = f.check(b, number, wire, depth); err != nil {
				return nil, err.Within(f.name)
			}
			if f.required >= 0 {
				seen[f.required] = true
			}
		case wire == protowire.StartGroupType:
			if b, err = unknownGroup.check(b, number, depth+1); err != nil {
				return nil, err
			}
		default:
			if n = protowire.ConsumeFieldValue(number, wire, b); n < 0 {
				return nil, format.Mismatch("is not Protobuf: the unknown field %d is cut off or malformed", number)
			}
			b = b[n:]
		}
	}
	if missing := slices.Index(seen, false); missing >= 0 {
		return nil, format.Mismatch("is required and missing").Within(m.required[missing].name)
	}
	return b, nil
}

func (f *field) check(b []byte, number protowire.Number, wire protowire.Type, depth int) (rest []byte, err *format.MismatchError) {
	switch {
	case wire != f.wire && (wire != protowire.BytesType || !f.packable):
		return nil, format.Mismatch("has the wire type %d, which does not match %s", wire, f.kind)
	case wire == protowire.StartGroupType:
		return f.message.check(b, number, depth+1)
	case wire != protowire.BytesType:
		return skip(b, wire)
	}
	value, n := protowire.ConsumeBytes(b)
	switch {
	case n < 0:
		return nil, format.Mismatch("is cut off")
	case f.message != nil:
		_, err = f.message.check(value, 0, depth+1)
	case f.kind == protoreflect.StringKind && !utf8.Valid(value):
		err = format.Mismatch("the string is not in UTF-8")
	case f.packable:
		for len(value) > 0 && err == nil {
			value, err = skip(value, f.wire)
		}
	}
	return b[n:], err
}

func skip(b []byte, wire protowire.Type) (rest []byte, err *format.MismatchError) {
	n := protowire.ConsumeFieldValue(1, wire, b)
	if n < 0 {
		return nil, format.Mismatch("is cut off or malformed")
	}
	return b[n:], nil
}
