package protobuf

import (
	"fmt"
	"slices"
	"strings"
	"text/scanner"

	"github.com/bufbuild/protocompile"
	"github.com/bufbuild/protocompile/ast"
	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/polylog-broker/polylog/viewlayer/internal/format"
)

const metaFile = "confluent/meta.proto"

// read parses the text of a file within the limits, and adds its nodes to the count.
//
// It accepts two things that protoc refuses, because Confluent's Java libraries write them: a map
// as a message with the option map_entry, and the options of metaFile without its import. With
// isLax it omits the custom options and imports the well-known types that the file uses, because
// other registries resolve neither.
func read(name, text string, nodes *int, isLax bool) (none protocompile.SearchResult, err error) {
	if err := checkTokens(text, nodesMax-*nodes); err != nil {
		return none, err
	}
	tree, err := parser.Parse(name, strings.NewReader(text), reporter.NewHandler(nil))
	if err != nil {
		return none, err
	}
	if err := checkTree(tree, nodes); err != nil {
		return none, err
	}
	entries, usesMeta := map[ast.Node]bool{}, false
	err = ast.Walk(tree, &ast.SimpleVisitor{
		DoVisitMessageNode: func(m *ast.MessageNode) error {
			if i := slices.IndexFunc(m.Decls, isMapEntryOption); i >= 0 {
				m.Decls, entries[m] = slices.Delete(m.Decls, i, i+1), true
			}
			return nil
		},
		DoVisitFieldReferenceNode: func(f *ast.FieldReferenceNode) error {
			name := strings.TrimPrefix(string(f.Name.AsIdentifier()), ".")
			usesMeta = usesMeta || strings.HasPrefix(name, "confluent.") && strings.HasSuffix(name, "_meta")
			return nil
		},
	})
	if err != nil {
		return none, err
	} else if len(entries) == 0 && !usesMeta && !isLax {
		return protocompile.SearchResult{AST: tree}, nil
	}
	result, err := parser.ResultFromAST(tree, true, reporter.NewHandler(nil))
	if err != nil {
		return none, err
	}
	file := result.FileDescriptorProto()
	if usesMeta && !slices.Contains(file.Dependency, metaFile) {
		file.Dependency = append(file.Dependency, metaFile)
	}
	if isLax {
		dropCustomOptions(file.ProtoReflect())
		importWellKnown(file)
	} else if len(entries) == 0 {
		return protocompile.SearchResult{ParseResult: result}, nil
	}
	// The linker lets a field name the entry of a map only in a descriptor without a syntax tree.
	markEntries(result, file.MessageType, entries)
	return protocompile.SearchResult{Proto: file}, nil
}

// importWellKnown adds imports to a descriptor whose names are not resolved yet.
func importWellKnown(file *descriptorpb.FileDescriptorProto) {
	var paths []string
	eachMessage(file.ProtoReflect(), func(m protoreflect.Message) {
		field, _ := m.Interface().(*descriptorpb.FieldDescriptorProto)
		used, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(strings.TrimPrefix(field.GetTypeName(), ".")))
		if err == nil && strings.HasPrefix(used.ParentFile().Path(), wellKnownFolder) && !slices.Contains(file.Dependency, used.ParentFile().Path()) {
			paths = append(paths, used.ParentFile().Path())
		}
	})
	slices.Sort(paths) // the digest covers their order, and that of eachMessage is not fixed
	file.Dependency = append(file.Dependency, slices.Compact(paths)...)
}

// dropCustomOptions removes a descriptor's custom options before they are interpreted.
func dropCustomOptions(m protoreflect.Message) {
	eachMessage(m, func(m protoreflect.Message) {
		f := m.Descriptor().Fields().ByName("uninterpreted_option")
		if f == nil || !m.Has(f) {
			return
		}
		list, kept := m.Mutable(f).List(), 0
		for i := range list.Len() {
			if name := list.Get(i).Message().Interface().(*descriptorpb.UninterpretedOption).Name; len(name) == 0 || !name[0].GetIsExtension() {
				list.Set(kept, list.Get(i))
				kept++
			}
		}
		list.Truncate(kept)
	})
}

func unservedEdition(name string) error {
	return fmt.Errorf("edition %s is not supported; register the file with edition 2023, proto3 or proto2", format.Shorten(name))
}

func isMapEntryOption(e ast.MessageElement) bool {
	o, is := e.(*ast.OptionNode)
	return is && len(o.Name.Parts) == 1 && o.Name.Parts[0].Value() == "map_entry" && o.Val.Value() == ast.Identifier("true")
}

func markEntries(result parser.Result, messages []*descriptorpb.DescriptorProto, entries map[ast.Node]bool) {
	for _, m := range messages {
		if entries[result.MessageNode(m)] {
			m.Options = &descriptorpb.MessageOptions{MapEntry: new(true)}
		}
		markEntries(result, m.NestedType, entries)
	}
}

// checkTokens refuses a text that checkTree would refuse for its depth or its many nodes. It runs
// before the parser, which takes some KiB for each bracket that is open.
func checkTokens(text string, left int) error {
	var s scanner.Scanner
	s.Init(strings.NewReader(text))
	s.Mode = scanner.GoTokens &^ scanner.ScanRawStrings
	s.Error = func(*scanner.Scanner, string) {} // the parser reports syntax errors
	for depth, isEdition := 0, false; ; left-- {
		switch s.Scan() {
		case scanner.Ident:
			isEdition = depth == 0 && s.TokenText() == "edition"
		case scanner.String, scanner.Char: // the parser would fail on a later edition's keywords
			if name := strings.Trim(s.TokenText(), `"'`); isEdition && len(name) == 4 && name > "2023" && name <= "2999" {
				return unservedEdition(name)
			}
		case scanner.EOF:
			return nil
		case '{', '[', '<', '(':
			depth++
		case '}', ']', '>', ')':
			depth = max(depth-1, 0)
		}
		if depth > format.DepthMax || left <= 0 {
			return errTooLarge
		}
	}
}

// checkTree adds the nodes of a tree to the count, and refuses a tree beyond the limits.
func checkTree(tree *ast.FileNode, nodes *int) error {
	depth := 0
	enter := func(n ast.Node) error {
		*nodes++
		name, isName := n.(ast.IdentValueNode)
		if depth++; depth > format.DepthMax || *nodes > nodesMax || isName && len(name.AsIdentifier()) > nameMax {
			return errTooLarge
		}
		return nil
	}
	leave := func(ast.Node) error {
		depth--
		return nil
	}
	return ast.Walk(tree, &ast.SimpleVisitor{}, ast.WithBefore(enter), ast.WithAfter(leave))
}
