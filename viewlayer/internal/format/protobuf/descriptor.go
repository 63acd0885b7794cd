package protobuf

import (
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/jhump/protoreflect/v2/protoprint"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/polylog-broker/polylog/viewlayer/internal/format"
)

// A record names its message by indexes, which count the entries of maps and the groups too. The
// text of a descriptor must therefore have each nested message between the right fields.

// decodeDescriptor returns nil for .proto source, which always has a brace or a semicolon.
func decodeDescriptor(text string) *descriptorpb.FileDescriptorProto {
	raw, err := base64.StdEncoding.DecodeString(strings.TrimSpace(text))
	descriptor := &descriptorpb.FileDescriptorProto{}
	if err != nil || len(raw) == 0 || (proto.UnmarshalOptions{RecursionLimit: format.DepthMax}).Unmarshal(raw, descriptor) != nil {
		return nil
	}
	descriptor.Name, descriptor.SourceCodeInfo = new(ownName), nil
	nameFields(descriptor.Extension, descriptor.MessageType)
	return descriptor
}

// nameFields gives fields their default names in JSON. The compiler needs them, and the descriptors
// in generated code lack them.
func nameFields(fields []*descriptorpb.FieldDescriptorProto, messages []*descriptorpb.DescriptorProto) {
	for _, f := range fields {
		if f.JsonName != nil {
			continue
		}
		words := strings.Split(f.GetName(), "_")
		for i, word := range words[1:] {
			first := min(len(word), 1)
			words[i+1] = strings.ToUpper(word[:first]) + word[first:]
		}
		f.JsonName = new(strings.Join(words, ""))
	}
	for _, m := range messages {
		nameFields(slices.Concat(m.Field, m.Extension), m.NestedType)
	}
}

// parseDescriptor parses the text of a descriptor, so that the registry holds one form only.
//
// The printer shortens names without regard to what shadows them, so a short name may mean another
// type or option, or none. The text then has full names.
func parseDescriptor(descriptor *descriptorpb.FileDescriptorProto, sources []format.Source) (*schema, error) {
	file, err := linkDescriptor(descriptor, sources)
	if err != nil {
		return nil, err
	}
	parse := func(hasFullNames bool) (*schema, error) {
		text, err := printFile(file, hasFullNames)
		if err != nil {
			return nil, err
		}
		return parseText(text, sources)
	}
	s, err := parse(false)
	if full, fullErr := parse(true); fullErr == nil && full.flaw == nil && (err != nil || s.Identity() != full.Identity()) {
		s, err = full, nil
	}
	if err != nil {
		return nil, err
	}
	return s, checkIndexes(descriptor.GetMessageType(), s.file.Messages())
}

// linkDescriptor resolves a descriptor's imports, and orders its declarations for the printer.
func linkDescriptor(descriptor *descriptorpb.FileDescriptorProto, sources []format.Source) (protoreflect.FileDescriptor, error) {
	if left := nodesMax / 4; !isModest(descriptor.ProtoReflect(), &left) {
		return nil, errTooLarge
	}
	if edition := descriptor.GetEdition(); edition > descriptorpb.Edition_EDITION_2023 {
		return nil, unservedEdition(strings.TrimPrefix(edition.String(), "EDITION_"))
	}
	linked, _, err := compile(proto.CloneOf(descriptor), sources, false)
	if err != nil {
		return nil, err
	}
	// The compiler accepts descriptors that the printer cannot handle.
	r := rebuilder{sources: sources}
	file, err := r.rebuild(linked)
	if err == nil {
		var l layout
		l.arrange(file, nil)
		arranged := protodesc.ToFileDescriptorProto(file)
		arranged.SourceCodeInfo = &descriptorpb.SourceCodeInfo{Location: l.lines}
		file, err = protodesc.NewFile(arranged, &r.files)
	}
	if err != nil {
		return nil, errors.New(format.Shorten(err.Error()))
	}
	return file, nil
}

// dottedExtension finds an extension in an option's value, whose leading dot the printer writes and
// the grammar forbids. It matches strings too, so that nothing within them is found.
var dottedExtension = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|\[\.[\w.]+`)

func printFile(file protoreflect.FileDescriptor, hasFullNames bool) (text string, err error) {
	defer func() {
		if failure := recover(); failure != nil {
			err = fmt.Errorf("the descriptor does not describe a valid .proto file: %v", failure)
		}
	}()
	if text, err = (&protoprint.Printer{Compact: true, ForceFullyQualifiedNames: hasFullNames}).PrintProtoToString(file); err != nil {
		return "", err
	}
	if hasFullNames {
		text = dottedExtension.ReplaceAllStringFunc(text, func(found string) string {
			if name, ok := strings.CutPrefix(found, "[."); ok { // the file's own package is searched first
				return "[" + strings.TrimPrefix(name, string(file.Package())+".")
			}
			return found
		})
	}
	return format.Clean(text)
}

var errTooLarge = fmt.Errorf("the schema has too many declarations, is nested too deeply, or has a name of more than %d bytes", nameMax)

// isModest applies to a descriptor the limits that checkTree sets for source text.
func isModest(m protoreflect.Message, left *int) (ok bool) {
	*left--
	ok = *left >= 0
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.Name() == "name" || f.Name() == "package":
			ok = ok && len(v.String()) <= nameMax
		case f.IsList() && f.Message() != nil:
			for i := 0; ok && i < v.List().Len(); i++ {
				ok = isModest(v.List().Get(i).Message(), left)
			}
		}
		return ok
	})
	return ok
}

// These are the field numbers of descriptor.proto that appear in the path of a source location.
const (
	fileMessages, fileExtensions                      = 4, 7
	messageFields, messageMessages, messageExtensions = 2, 3, 6
)

// layout gives declarations the lines by which the printer orders them.
type layout struct {
	lines []*descriptorpb.SourceCodeInfo_Location
}

func (l *layout) place(scope []int32, kind, index int) {
	path := append(slices.Clip(scope), int32(kind), int32(index))
	l.lines = append(l.lines, &descriptorpb.SourceCodeInfo_Location{Path: path, Span: []int32{int32(1 + len(l.lines)), 0, 1}})
}

// arrange orders the declarations of a file or a message, and those within its messages.
func (l *layout) arrange(in scope, path []int32) {
	type declaration struct {
		kind, index int
		implies     bool // the field implies a message: a map entry or a group
	}
	var fields []declaration
	implied := map[protoreflect.MessageDescriptor]bool{}
	note := func(kind, index int, f protoreflect.FieldDescriptor) {
		d := declaration{kind: kind, index: index}
		if f.IsMap() || f.Kind() == protoreflect.GroupKind && f.Syntax() == protoreflect.Proto2 {
			d.implies, implied[f.Message()] = true, true
		}
		fields = append(fields, d)
	}
	messages, extensions := fileMessages, fileExtensions
	if m, isMessage := in.(protoreflect.MessageDescriptor); isMessage {
		messages, extensions = messageMessages, messageExtensions
		for i := range m.Fields().Len() {
			note(messageFields, i, m.Fields().Get(i))
		}
	}
	for i := range in.Extensions().Len() {
		note(extensions, i, in.Extensions().Get(i))
	}
	all, next := in.Messages(), 0
	placeMessages := func() {
		for ; next < all.Len() && !implied[all.Get(next)]; next++ {
			l.place(path, messages, next)
		}
	}
	if len(implied) > 0 && len(implied) < all.Len() {
		placeMessages()
		for _, f := range fields {
			l.place(path, f.kind, f.index)
			if f.implies {
				next++
				placeMessages()
			}
		}
	}
	for i := range all.Len() {
		l.arrange(all.Get(i), append(slices.Clip(path), int32(messages), int32(i)))
	}
}

// checkIndexes refuses a descriptor whose text has given one of its messages another index.
func checkIndexes(sent []*descriptorpb.DescriptorProto, printed protoreflect.MessageDescriptors) error {
	for i, m := range sent {
		if m.GetOptions().GetMapEntry() {
			continue
		}
		if i >= printed.Len() || string(printed.Get(i).Name()) != m.GetName() {
			return fmt.Errorf("cannot convert the descriptor to a .proto file without changing the index of the message %s", m.GetName())
		}
		if err := checkIndexes(m.NestedType, printed.Get(i).Messages()); err != nil {
			return err
		}
	}
	return nil
}
