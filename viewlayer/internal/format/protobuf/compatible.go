package protobuf

import (
	"fmt"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/polylog-broker/polylog/viewlayer/internal/format"
)

// comparison applies the rules of Confluent's registry. They follow Protobuf's own rules for the
// wire, and also keep the names of packages and messages, by which consumers find their classes.
type comparison struct {
	seen     map[protoreflect.MessageDescriptor]bool // the writer's messages that were compared
	problems []string
}

func (s *schema) Reads(writer format.Schema) []string {
	r, w := s.file, writer.(*schema).file
	c := comparison{seen: map[protoreflect.MessageDescriptor]bool{}}
	if r.Package() != w.Package() {
		return []string{fmt.Sprintf("the reader's package is %q, and the writer's %q", r.Package(), w.Package())}
	}
	c.messages(r.Messages(), w.Messages())
	return c.problems
}

func (c *comparison) report(at protoreflect.Descriptor, problem string, args ...any) {
	if len(c.problems) < format.ProblemsMax {
		c.problems = append(c.problems, format.Shorten(string(at.FullName())+": "+fmt.Sprintf(problem, args...)))
	}
}

func (c *comparison) messages(readers, writers protoreflect.MessageDescriptors) {
	for i := range writers.Len() {
		w := writers.Get(i)
		switch r := readers.ByName(w.Name()); {
		case w.IsMapEntry(): // compared with its field
		case r == nil:
			c.report(w, "the reader lacks this message")
		default:
			c.message(r, w)
			c.messages(r.Messages(), w.Messages())
		}
	}
}

func (c *comparison) message(r, w protoreflect.MessageDescriptor) {
	if c.seen[w] {
		return
	}
	c.seen[w] = true
	for i := range w.Fields().Len() {
		wf := w.Fields().Get(i)
		rf := r.Fields().ByNumber(wf.Number())
		if o := oneofOf(wf); o != nil && r.Oneofs().ByName(o.Name()) != nil && (rf == nil || oneofOf(rf) == nil) {
			c.report(wf, "the reader's oneof %s lacks this field", o.Name())
		}
		if rf != nil {
			c.field(rf, wf)
		} else if wf.Cardinality() == protoreflect.Required {
			c.report(wf, "the reader lacks this required field")
		}
	}
	for i := range r.Fields().Len() {
		rf := r.Fields().Get(i)
		wf := w.Fields().ByNumber(rf.Number())
		if rf.Cardinality() == protoreflect.Required && (wf == nil || wf.Cardinality() != protoreflect.Required) {
			c.report(rf, "the reader requires this field, and the writer may leave it out")
		}
	}
	for i := range r.Oneofs().Len() {
		c.oneof(r.Oneofs().Get(i), w)
	}
}

// oneofOf returns the oneof of a field, but not the one that stands for proto3's optional.
func oneofOf(f protoreflect.FieldDescriptor) protoreflect.OneofDescriptor {
	if o := f.ContainingOneof(); o != nil && !o.IsSynthetic() {
		return o
	}
	return nil
}

// oneof reports a oneof of the reader of which the writer can set two fields at once.
func (c *comparison) oneof(r protoreflect.OneofDescriptor, w protoreflect.MessageDescriptor) {
	var first protoreflect.FieldDescriptor
	for i := range r.Fields().Len() {
		switch wf := w.Fields().ByNumber(r.Fields().Get(i).Number()); {
		case wf == nil:
		case first == nil:
			first = wf
		case oneofOf(wf) == nil || oneofOf(wf) != oneofOf(first):
			c.report(r, "the writer can set both %s and %s, but the reader's oneof keeps only one", first.Name(), wf.Name())
			return
		}
	}
}

func (c *comparison) field(r, w protoreflect.FieldDescriptor) {
	switch {
	case family(r.Kind()) != family(w.Kind()) || r.IsMap() != w.IsMap(),
		r.Message() != nil && !r.IsMap() && r.Message().FullName() != w.Message().FullName():
		c.report(r, "the reader has %s, and the writer %s", typeName(r), typeName(w))
	case r.Message() != nil:
		c.message(r.Message(), w.Message())
	case r.IsList() != w.IsList() && wireType(r.Kind()) != wireType(protoreflect.BytesKind):
		c.report(r, "the numeric field is 'repeated' in only one of the schemas")
	}
}

// family returns the same kind for all kinds that can read each other.
func family(k protoreflect.Kind) protoreflect.Kind {
	switch k {
	case protoreflect.Int32Kind, protoreflect.Uint32Kind, protoreflect.Uint64Kind, protoreflect.BoolKind, protoreflect.EnumKind:
		return protoreflect.Int64Kind
	case protoreflect.Sint32Kind:
		return protoreflect.Sint64Kind
	case protoreflect.Sfixed32Kind:
		return protoreflect.Fixed32Kind
	case protoreflect.Sfixed64Kind:
		return protoreflect.Fixed64Kind
	case protoreflect.StringKind:
		return protoreflect.BytesKind
	}
	return k
}

func typeName(f protoreflect.FieldDescriptor) string {
	switch {
	case f.IsMap():
		return "a map"
	case f.Message() != nil:
		return string(f.Message().FullName())
	}
	return f.Kind().String()
}
