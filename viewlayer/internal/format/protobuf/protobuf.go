// Package protobuf serves Protobuf schemas, which clients send as the text of a .proto file or as
// its descriptor in base64. Libraries compile and print them. check.go walks a payload without
// building its values, and compatible.go has the rules of compatibility.
package protobuf

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/bufbuild/protocompile"
	"github.com/jhump/protoreflect/v2/protoprint"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/polylog-broker/polylog/viewlayer/internal/format"
)

const (
	// ownName is the file name of the schema itself, as in Confluent's registry.
	ownName = "default"
	// nodesMax bounds the syntax trees of a schema and its sources. A field has about ten nodes.
	nodesMax = 200_000
	// nameMax bounds a name, because each full name repeats those of its package and its parents.
	nameMax = 255
	// shownMax bounds the bytes of JSON, in which each byte of a payload can become a name.
	shownMax = 64 * format.ShownMax
)

type schema struct {
	text     string
	encoded  []byte // the descriptor
	file     protoreflect.FileDescriptor
	types    *dynamicpb.Types
	messages map[protoreflect.MessageDescriptor]*message
	size     int
	longest  int // the bytes of the longest name that JSON can show
}

// Parse parses a schema, which may import its sources and the standard files.
func Parse(text string, sources []format.Source) (_ format.Schema, err error) {
	if text, err = format.Clean(text); err != nil {
		return nil, err
	}
	if descriptor := decodeDescriptor(text); descriptor != nil {
		if text, err = printDescriptor(descriptor, sources); err != nil {
			return nil, err
		}
	}
	linked, nodes, err := compile(nil, append(slices.Clip(sources), format.Source{Name: ownName, Text: text}))
	if err != nil {
		return nil, err
	}
	s := &schema{text: text, messages: map[protoreflect.MessageDescriptor]*message{}, size: 4*len(text) + 128*nodes + 64<<10}
	files := &protoregistry.Files{}
	if s.file, err = rebuild(linked, files); err != nil {
		return nil, errors.New(format.Shorten(err.Error()))
	}
	s.types = dynamicpb.NewTypes(files)
	for file := range files.RangeFiles {
		s.longest = max(s.longest, longestName(file))
	}
	s.addMessages(s.file.Messages())
	s.encoded, err = proto.MarshalOptions{Deterministic: true}.Marshal(protodesc.ToFileDescriptorProto(s.file))
	return s, err
}

// decodeDescriptor returns nil for the text of a .proto file, which always has a brace or a semicolon.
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

// printDescriptor returns the text of a descriptor, so that the registry holds one form only.
func printDescriptor(descriptor *descriptorpb.FileDescriptorProto, sources []format.Source) (text string, err error) {
	if left := nodesMax / 4; !isModest(descriptor.ProtoReflect(), &left) {
		return "", errTooLarge
	}
	linked, _, err := compile(descriptor, sources)
	if err != nil {
		return "", err
	}
	// The compiler trusts a descriptor more than the printer can.
	file, err := rebuild(linked, &protoregistry.Files{})
	if err != nil {
		return "", errors.New(format.Shorten(err.Error()))
	}
	defer func() {
		if failure := recover(); failure != nil {
			err = fmt.Errorf("the descriptor is not that of a .proto file: %v", failure)
		}
	}()
	if text, err = (&protoprint.Printer{Compact: true}).PrintProtoToString(file); err != nil {
		return "", err
	}
	return format.Clean(text)
}

var errTooLarge = fmt.Errorf("the schema has too many declarations, is nested too deeply, or has a name of more than %d bytes", nameMax)

// isModest holds a descriptor to the limits that checkTree sets for a text.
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

// compile links the file ownName with its imports. That file is the descriptor, or else the last
// source. It also returns the nodes of all syntax trees.
func compile(own *descriptorpb.FileDescriptorProto, sources []format.Source) (_ protoreflect.FileDescriptor, nodes int, err error) {
	files := map[string]protocompile.SearchResult{}
	for _, source := range sources {
		if files[source.Name], err = read(source.Name, source.Text, &nodes); err != nil {
			return nil, 0, readable(err)
		}
	}
	if own != nil {
		files[ownName] = protocompile.SearchResult{Proto: own}
	}
	find := func(name string) (protocompile.SearchResult, error) {
		if file, ok := files[name]; ok {
			return file, nil
		}
		if text, ok := standardImport(name); ok {
			return protocompile.SearchResult{Source: strings.NewReader(text)}, nil
		}
		return protocompile.SearchResult{}, fmt.Errorf("the import %q is not among the schema's references", name)
	}
	compiler := protocompile.Compiler{Resolver: protocompile.WithStandardImports(protocompile.ResolverFunc(find)), MaxParallelism: 1}
	linked, err := compiler.Compile(context.Background(), ownName)
	if errors.As(err, new(protocompile.PanicError)) {
		return nil, 0, errors.New("the descriptor is not that of a .proto file")
	} else if err != nil {
		return nil, 0, readable(err)
	}
	return linked[0], nodes, nil
}

func readable(err error) error {
	text := err.Error()
	if rest, ok := strings.CutPrefix(text, ownName+": "); ok {
		text = rest
	} else if rest, ok := strings.CutPrefix(text, ownName+":"); ok {
		text = "line " + rest
	}
	return errors.New(format.Shorten(text))
}

// rebuild registers a file and its imports anew. The compiler's own descriptors keep their syntax
// trees, which take far more memory.
func rebuild(linked protoreflect.FileDescriptor, files *protoregistry.Files) (protoreflect.FileDescriptor, error) {
	if file, err := files.FindFileByPath(linked.Path()); err == nil {
		return file, nil
	}
	for i := range linked.Imports().Len() {
		if _, err := rebuild(linked.Imports().Get(i).FileDescriptor, files); err != nil {
			return nil, err
		}
	}
	raw, err := proto.MarshalOptions{Deterministic: true}.Marshal(protodesc.ToFileDescriptorProto(linked))
	if err != nil {
		return nil, err
	}
	descriptor := &descriptorpb.FileDescriptorProto{}
	if err := proto.Unmarshal(raw, descriptor); err != nil {
		return nil, err
	}
	file, err := protodesc.NewFile(descriptor, files)
	if err != nil {
		return nil, err
	}
	return file, files.RegisterFile(file)
}

func (s *schema) Text() string     { return s.text }
func (s *schema) Identity() string { return string(s.encoded) }
func (s *schema) Size() int        { return s.size }

// Serialized returns a schema of this package as its descriptor in base64.
func Serialized(s format.Schema) string {
	return base64.StdEncoding.EncodeToString(s.(*schema).encoded)
}

// find returns the message that a list of indexes names.
func (s *schema) find(indexes []int) (found protoreflect.MessageDescriptor, err *format.MismatchError) {
	if len(indexes) == 0 {
		indexes = []int{0}
	}
	among := s.file.Messages()
	for _, i := range indexes {
		if i < 0 || i >= among.Len() {
			return nil, format.Mismatch("the schema has no message with the index %d", i)
		}
		found = among.Get(i)
		among = found.Messages()
	}
	return found, nil
}

func (s *schema) JSON(payload []byte, indexes []int) ([]byte, error) {
	if len(payload) > format.ShownMax {
		return nil, format.ErrTooLargeToShow
	} else if len(payload)*s.longest > shownMax {
		return nil, fmt.Errorf("this schema has long names, so only payloads of up to %d KiB are decoded", shownMax/s.longest>>10)
	}
	if err := s.Check(payload, indexes); err != nil {
		return nil, err
	}
	found, _ := s.find(indexes) // Check has found it
	value := dynamicpb.NewMessage(found)
	if err := (proto.UnmarshalOptions{Resolver: s.types, RecursionLimit: 2 * format.DepthMax}).Unmarshal(payload, value); err != nil {
		return nil, err
	}
	return protojson.MarshalOptions{UseProtoNames: true, Resolver: &fewAnys{s.types, format.DepthMax}}.Marshal(value)
}

// scope is a file or a message.
type scope interface {
	Messages() protoreflect.MessageDescriptors
	Enums() protoreflect.EnumDescriptors
	Extensions() protoreflect.ExtensionDescriptors
}

func longestName(in scope) (n int) {
	for i := range in.Enums().Len() {
		values := in.Enums().Get(i).Values()
		for j := range values.Len() {
			n = max(n, len(values.Get(j).Name()))
		}
	}
	for i := range in.Extensions().Len() {
		n = max(n, len(in.Extensions().Get(i).FullName()))
	}
	for i := range in.Messages().Len() {
		m := in.Messages().Get(i)
		for j := range m.Fields().Len() {
			n = max(n, len(m.Fields().Get(j).Name()))
		}
		n = max(n, longestName(m))
	}
	return n
}

// fewAnys bounds the values of the type Any that are unpacked. Each one copies all that it holds.
type fewAnys struct {
	*dynamicpb.Types
	left int
}

func (f *fewAnys) FindMessageByURL(url string) (protoreflect.MessageType, error) {
	if f.left--; f.left < 0 {
		return nil, errors.New("the payload has too many values of the type Any")
	}
	return f.Types.FindMessageByURL(url)
}
