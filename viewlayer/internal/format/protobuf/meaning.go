package protobuf

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"

	"github.com/bufbuild/protocompile/options"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/polylog-broker/polylog/viewlayer/internal/format"
)

// Libraries print the declarations of a file in their own order. Only the order of the messages
// means something, because records name them by their indexes.

func (s *schema) digest() format.Meaning {
	return format.Meaning{Whole: s.digestFiles(false), Generated: s.digestFiles(true)}
}

// digestFiles covers the file and all that it imports. A standard file counts only by its name.
func (s *schema) digestFiles(isGenerated bool) [sha256.Size]byte {
	files := map[string]protoreflect.FileDescriptor{}
	var collect func(protoreflect.FileDescriptor)
	collect = func(file protoreflect.FileDescriptor) {
		if files[file.Path()] == nil && !isStandard(file.Path()) {
			files[file.Path()] = file
			for i := range file.Imports().Len() {
				collect(file.Imports().Get(i).FileDescriptor)
			}
		}
	}
	collect(s.file)
	digest := sha256.New()
	for _, path := range slices.Sorted(maps.Keys(files)) {
		raw, _ := proto.MarshalOptions{Deterministic: true, AllowPartial: true}.Marshal(s.normal(files[path], isGenerated)) // it was encoded before
		fmt.Fprintf(digest, "%d %s", len(raw), raw)
	}
	return [sha256.Size]byte(digest.Sum(nil))
}

// normal returns a descriptor that is used only for comparisons.
func (s *schema) normal(file protoreflect.FileDescriptor, isGenerated bool) *descriptorpb.FileDescriptorProto {
	d, resolved := protodesc.ToFileDescriptorProto(file), &descriptorpb.FileDescriptorProto{}
	if raw, err := proto.Marshal(d); err == nil && (proto.UnmarshalOptions{Resolver: s.types}).Unmarshal(raw, resolved) == nil {
		d = resolved // its custom options are values now, and no longer bytes in some order
	}
	if isGenerated {
		if stripped, err := options.StripSourceRetentionOptionsFromFile(d); err == nil {
			d = stripped
		}
		// Generators write the packages of their languages into the file's options.
		d.Options = &descriptorpb.FileOptions{Features: d.GetOptions().GetFeatures()}
	}
	for _, i := range d.PublicDependency {
		d.Dependency[i] += " public"
	}
	d.PublicDependency = nil
	slices.Sort(d.Dependency)
	sortByName(d.EnumType)
	sortByName(d.Extension)
	sortByName(d.Service)
	eachMessage(d.ProtoReflect(), func(m protoreflect.Message) {
		if f := m.Descriptor().Fields().ByName("options"); f != nil && f.Message() != nil && !f.IsList() && proto.Size(m.Get(f).Message().Interface()) == 0 {
			m.Clear(f)
		}
		switch part := m.Interface().(type) {
		case *descriptorpb.DescriptorProto:
			sortMessage(part)
		case *descriptorpb.EnumDescriptorProto:
			if isGenerated {
				sortByName(part.Value)
			} else if len(part.Value) > 0 {
				sortByName(part.Value[1:]) // the first is the default
			}
			slices.Sort(part.ReservedName)
			sortByStart(part.ReservedRange)
		case *descriptorpb.ServiceDescriptorProto:
			sortByName(part.Method)
		}
	})
	return d
}

func sortMessage(m *descriptorpb.DescriptorProto) {
	for _, f := range m.Field {
		if f.OneofIndex != nil {
			f.Name, f.OneofIndex = new(f.GetName()+" in "+m.OneofDecl[f.GetOneofIndex()].GetName()), nil
		}
	}
	sortByName(m.Field)
	sortByName(m.OneofDecl)
	sortByName(m.EnumType)
	sortByName(m.Extension)
	slices.Sort(m.ReservedName)
	sortByStart(m.ReservedRange)
	sortByStart(m.ExtensionRange)
	// No record names the entry of a map, so the entries may be reordered.
	isEntry := func(m *descriptorpb.DescriptorProto) bool { return m.GetOptions().GetMapEntry() }
	entries := slices.DeleteFunc(slices.Clone(m.NestedType), func(m *descriptorpb.DescriptorProto) bool { return !isEntry(m) })
	sortByName(entries)
	for i, nested := range m.NestedType {
		if isEntry(nested) {
			m.NestedType[i], entries = entries[0], entries[1:]
		}
	}
}

func sortByName[T interface{ GetName() string }](all []T) {
	slices.SortFunc(all, func(a, b T) int { return cmp.Compare(a.GetName(), b.GetName()) })
}

func sortByStart[T interface{ GetStart() int32 }](all []T) {
	slices.SortFunc(all, func(a, b T) int { return cmp.Compare(a.GetStart(), b.GetStart()) })
}

// eachMessage visits the parts of a descriptor, each before those that it holds. It does not enter
// the values of custom options.
func eachMessage(m protoreflect.Message, visit func(protoreflect.Message)) {
	visit(m)
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.Message() == nil || f.IsExtension() || f.IsMap():
		case f.IsList():
			for i := range v.List().Len() {
				eachMessage(v.List().Get(i).Message(), visit)
			}
		default:
			eachMessage(v.Message(), visit)
		}
		return true
	})
}
