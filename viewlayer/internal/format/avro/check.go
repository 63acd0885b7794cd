package avro

import (
	"encoding/binary"
	"fmt"
	"math"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/twmb/avro"

	"github.com/polylog-broker/polylog/viewlayer/internal/format"
)

type kind uint8

const (
	kindFixed kind = iota // also null, float and double
	kindBoolean
	kindInt
	kindLong
	kindBytes
	kindString
	kindEnum
	kindArray
	kindMap
	kindUnion
	kindRecord
)

// node is a type, with what its encoding depends on.
type node struct {
	kind  kind
	size  int64    // the bytes of a fixed, or the symbols of an enum
	parts []*node  // the fields, the branches, or the one type of the items
	names []string // the names of the fields, or the symbols

	logical string // the logical type, if it is valid
	scale   int    // the scale of a decimal
}

var primitives = map[string]*node{
	"null": {}, "float": {size: 4}, "double": {size: 8}, "boolean": {kind: kindBoolean},
	"int": {kind: kindInt}, "long": {kind: kindLong}, "bytes": {kind: kindBytes}, "string": {kind: kindString},
}

// builder turns the library's tree into nodes, in which a name is a pointer to its type.
type builder struct {
	named     map[string]*node
	nodes     int
	nullables [][]avro.SchemaNode // the unions that begin with null, of fields without a default
}

func (b *builder) build(from *avro.SchemaNode, namespace string) (*node, error) {
	b.nodes++
	n := &node{}
	if from.LogicalType != "" && from.OkLogicalType() {
		n.logical, n.scale = from.LogicalType, from.Scale
	}
	var parts []*avro.SchemaNode
	switch {
	case primitives[from.Type] != nil && n.logical != "":
		n.kind = primitives[from.Type].kind // null, float and double have no logical types
	case primitives[from.Type] != nil:
		return primitives[from.Type], nil
	case from.Type == "array" && from.Items != nil:
		n.kind, parts = kindArray, append(parts, from.Items)
	case from.Type == "map" && from.Values != nil:
		n.kind, parts = kindMap, append(parts, from.Values)
	case from.Type == "union" && from.Branches != nil:
		n.kind = kindUnion
		for i := range from.Branches {
			parts = append(parts, &from.Branches[i])
		}
	case from.Type == "fixed" && from.Name != "":
		n.size = int64(from.Size)
		b.define(from, n)
	case from.Type == "enum" && from.Name != "":
		n.kind, n.size, n.names = kindEnum, int64(len(from.Symbols)), from.Symbols
		b.define(from, n)
	case (from.Type == "record" || from.Type == "error") && from.Name != "":
		n.kind, namespace = kindRecord, b.define(from, n)
		for i := range from.Fields {
			parts, n.names = append(parts, &from.Fields[i].Type), append(n.names, from.Fields[i].Name)
			if union := from.Fields[i].Type.Branches; len(union) > 1 && union[0].Type == "null" && !from.Fields[i].HasDefault {
				b.nullables = append(b.nullables, union)
			}
		}
	default:
		return b.find(from.Type, namespace)
	}
	for _, part := range parts {
		built, err := b.build(part, namespace)
		if err != nil {
			return nil, err
		}
		n.parts = append(n.parts, built)
	}
	return n, nil
}

// define notes a named type, gives its name one spelling, and returns its namespace.
func (b *builder) define(from *avro.SchemaNode, n *node) (namespace string) {
	namespace, name := from.Namespace, from.Name
	if dot := strings.LastIndexByte(name, '.'); dot >= 0 {
		namespace, name = name[:dot], name[dot+1:]
	}
	from.Namespace, from.Name = namespace, name
	b.named[strings.TrimPrefix(namespace+"."+name, ".")] = n
	return namespace
}

func (b *builder) find(name, namespace string) (*node, error) {
	if n := b.named[namespace+"."+name]; n != nil && !strings.Contains(name, ".") {
		return n, nil
	}
	if n := b.named[strings.TrimPrefix(name, ".")]; n != nil {
		return n, nil
	}
	return nil, fmt.Errorf("the type %s is used before it is defined", format.Shorten(name))
}

// steps returns how many values a payload may have. Nulls and records take no bytes, so without a
// limit a few bytes could stand for billions of values.
func (s *schema) steps(payload []byte) int { return 1024 + s.nodes + 16*len(payload) }

// Check accepts any payload for the schema "bytes", for which Confluent's serializers write the
// value without its length.
func (s *schema) Check(payload []byte, _ []int) error {
	if s.root.kind == kindBytes {
		return nil
	}
	return s.walk(payload)
}

func (s *schema) walk(payload []byte) error {
	w := walker{payload, s.steps(payload)}
	if err := w.value(s.root, 0); err != nil {
		return err
	}
	if len(w.rest) > 0 {
		return format.Mismatch("has %d bytes after the end of its Avro value", len(w.rest))
	}
	return nil
}

type walker struct {
	rest  []byte
	steps int
}

func (w *walker) value(n *node, depth int) *format.MismatchError {
	if w.steps--; w.steps < 0 {
		return format.Mismatch("has too many values for its size")
	} else if depth > format.DepthMax {
		return format.TooDeep()
	}
	switch n.kind {
	case kindFixed:
		_, err := w.take(n.size)
		return err
	case kindBoolean:
		b, err := w.take(1)
		if err == nil && b[0] > 1 {
			return format.Mismatch("%d is not a boolean", b[0])
		}
		return err
	case kindBytes, kindString:
		_, err := w.text(n.kind == kindString)
		return err
	case kindArray, kindMap:
		return w.blocks(n, depth)
	case kindRecord:
		for i, field := range n.parts {
			if err := w.value(field, depth+1); err != nil {
				return err.Within(n.names[i])
			}
		}
		return nil
	}
	number, err := w.long()
	switch {
	case err != nil:
		return err
	case n.kind == kindInt && (number < math.MinInt32 || number > math.MaxInt32):
		return format.Mismatch("%d is too large for an int", number)
	case n.kind == kindEnum && (number < 0 || number >= n.size):
		return format.Mismatch("the enum has no symbol %d", number)
	case n.kind == kindUnion && (number < 0 || number >= int64(len(n.parts))):
		return format.Mismatch("the union has no branch %d", number)
	case n.kind == kindUnion:
		return w.value(n.parts[number], depth) // a branch is never a union, so the depth still grows
	}
	return nil
}

func (w *walker) long() (int64, *format.MismatchError) {
	number, length := binary.Varint(w.rest)
	if length == 0 {
		return 0, format.Mismatch("the payload ends too early")
	} else if length < 0 {
		return 0, format.Mismatch("the number is too large for a long")
	}
	w.rest = w.rest[length:]
	return number, nil
}

func (w *walker) take(length int64) (taken []byte, err *format.MismatchError) {
	if length < 0 || length > int64(len(w.rest)) {
		return nil, format.Mismatch("has a length of %d, and %d bytes are left", length, len(w.rest))
	}
	taken, w.rest = w.rest[:length], w.rest[length:]
	return taken, nil
}

func (w *walker) text(isString bool) ([]byte, *format.MismatchError) {
	length, err := w.long()
	if err != nil {
		return nil, err
	}
	text, err := w.take(length)
	if err == nil && isString && !utf8.Valid(text) {
		return nil, format.Mismatch("the string is not in UTF-8")
	}
	return text, err
}

// blocks walks an array or a map. A negative count is followed by the bytes of its block.
func (w *walker) blocks(n *node, depth int) *format.MismatchError {
	for index := 0; ; {
		count, err := w.long()
		if err != nil || count == 0 {
			return err
		}
		size, isSized := int64(0), count < 0
		if isSized {
			if size, err = w.long(); err != nil {
				return err
			}
			count = -max(count, -math.MaxInt64)
		}
		before := len(w.rest)
		for ; count > 0; count, index = count-1, index+1 {
			if err := w.item(n, index, depth); err != nil {
				return err
			}
		}
		if isSized && size != int64(before-len(w.rest)) {
			return format.Mismatch("a block announces %d bytes and has %d", size, before-len(w.rest))
		}
	}
}

func (w *walker) item(n *node, index, depth int) (err *format.MismatchError) {
	var key []byte
	if n.kind == kindMap {
		if key, err = w.text(true); err != nil {
			return err
		}
	}
	if err = w.value(n.parts[0], depth+1); err == nil {
		return nil
	} else if n.kind == kindMap {
		return err.Within(string(key))
	}
	return err.Within("[" + strconv.Itoa(index) + "]")
}
