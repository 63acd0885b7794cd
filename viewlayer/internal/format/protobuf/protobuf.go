// Package protobuf supports Protobuf schemas, given as .proto source or as a base64-encoded
// descriptor. Libraries compile and print them. check.go validates a payload without materializing
// its values, and compatible.go implements the compatibility rules.
package protobuf

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/bufbuild/protocompile"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/polylog-broker/polylog/internal/errtype"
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
	flaw     *format.Flaw
	meaning  func() format.Meaning
}

// Parse parses a schema, which may import its sources and the standard files.
func Parse(text string, sources []format.Source) (_ format.Schema, err error) {
	if text, err = format.Clean(text); err != nil {
		return nil, err
	}
	var s *schema
	if descriptor := decodeDescriptor(text); descriptor != nil {
		s, err = parseDescriptor(descriptor, sources)
	} else {
		s, err = parseText(text, sources)
	}
	if err != nil {
		return nil, err
	}
	return s, nil
}

func parseText(text string, sources []format.Source) (*schema, error) {
	s := &schema{text: text, messages: map[protoreflect.MessageDescriptor]*message{}}
	all := append(slices.Clip(sources), format.Source{Name: ownName, Text: text})
	linked, nodes, err := compile(nil, all, false)
	if err != nil {
		if nodes == 0 {
			return nil, err
		}
		s.flaw = &format.Flaw{Reason: err, IsGrave: true}
		if linked, nodes, err = compile(nil, all, true); err != nil {
			return nil, s.flaw.Reason
		}
	}
	r := &rebuilder{sources: sources}
	if s.file, err = r.rebuild(linked); err != nil {
		return nil, errors.New(format.Shorten(err.Error()))
	}
	r.sources = nil // the types keep the rebuilder
	s.types, s.size = dynamicpb.NewTypes(&r.files), 4*len(text)+128*nodes+r.standardBytes+4<<10
	for file := range r.files.RangeFiles {
		s.longest = max(s.longest, longestName(file))
	}
	s.addMessages(s.file.Messages())
	s.meaning = sync.OnceValue(s.digest)
	s.encoded, err = proto.MarshalOptions{Deterministic: true}.Marshal(protodesc.ToFileDescriptorProto(s.file))
	return s, err
}

// compile links the file ownName with its imports. That file is the descriptor, or else the last
// source. It also returns the nodes of all syntax trees, which are 0 if one could not be read.
func compile(own *descriptorpb.FileDescriptorProto, sources []format.Source, isLax bool) (_ protoreflect.FileDescriptor, nodes int, err error) {
	files := map[string]protocompile.SearchResult{}
	for _, source := range sources {
		if files[source.Name], err = read(source.Name, source.Text, &nodes, isLax); err != nil {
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
	if errtype.Is[protocompile.PanicError](err) {
		return nil, 0, errors.New("the descriptor does not describe a valid .proto file")
	} else if err != nil {
		return nil, nodes, readable(err)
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

// rebuilder builds the descriptors of files again. The compiler's own descriptors keep their syntax
// trees, which take far more memory.
type rebuilder struct {
	sources       []format.Source
	files         protoregistry.Files
	standardBytes int // the memory that the standard files take for this schema
}

// rebuild registers a file after its imports. All schemas share the files that this program has.
func (r *rebuilder) rebuild(linked protoreflect.FileDescriptor) (protoreflect.FileDescriptor, error) {
	path, files := linked.Path(), &r.files
	if file, err := files.FindFileByPath(path); err == nil {
		return file, nil
	}
	for i := range linked.Imports().Len() {
		if _, err := r.rebuild(linked.Imports().Get(i).FileDescriptor); err != nil {
			return nil, err
		}
	}
	isGiven := path == ownName || slices.ContainsFunc(r.sources, func(s format.Source) bool { return s.Name == path })
	if shared, err := protoregistry.GlobalFiles.FindFileByPath(path); err == nil && !isGiven && strings.HasPrefix(path, wellKnownFolder) {
		r.standardBytes += 256 * (1 + shared.Messages().Len())
		return shared, files.RegisterFile(shared)
	}
	raw, err := proto.MarshalOptions{Deterministic: true}.Marshal(protodesc.ToFileDescriptorProto(linked))
	if err != nil {
		return nil, err
	}
	if !isGiven {
		r.standardBytes += 24 * len(raw)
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

func (s *schema) Flaw() *format.Flaw      { return s.flaw }
func (s *schema) Meaning() format.Meaning { return s.meaning() }

// Serialized returns a schema of this package as its descriptor in base64.
func Serialized(s format.Schema) string {
	return base64.StdEncoding.EncodeToString(s.(*schema).encoded)
}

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
