package avro

import (
	"encoding/json"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/polylog-broker/polylog/viewlayer/internal/format"
)

// These functions read a schema as decoded JSON, which may be one that the library refuses.

// namedTypes has the definitions of a schema and its sources by their full names.
type namedTypes map[string]map[string]any

func readTypes(text string, sources []format.Source) (named namedTypes, document any) {
	named = namedTypes{}
	for _, source := range append(slices.Clip(sources), format.Source{Text: text}) {
		document, _, _ = format.DecodeJSON([]byte(source.Text)) // invalid JSON defines nothing
		eachObject(document, "", func(object map[string]any, namespace string) {
			if name, _ := object["name"].(string); isDefinition(object) {
				named[qualify(name[strings.LastIndexByte(name, '.')+1:], namespace)] = object
			}
		})
	}
	return named, document
}

func isDefinition(object map[string]any) bool {
	_, hasName := object["name"].(string)
	return hasName && hasText([]any{"record", "error", "enum", "fixed"}, object["type"])
}

func hasText(list []any, value any) bool {
	text, isText := value.(string)
	return isText && slices.Contains(list, any(text))
}

// qualify returns the full name for a name that is used in a namespace.
func qualify(name, namespace string) string {
	if !strings.Contains(name, ".") {
		name = namespace + "." + name
	}
	return strings.TrimPrefix(name, ".")
}

func namespaceOf(fullName string) string {
	return fullName[:max(strings.LastIndexByte(fullName, '.'), 0)]
}

func fullName(definition map[string]any, namespace string) string {
	if own, has := definition["namespace"].(string); has {
		namespace = own
	}
	return qualify(definition["name"].(string), namespace)
}

// find returns the type that a name stands for in a namespace, or nil.
func (named namedTypes) find(name, namespace string) (full string, definition map[string]any) {
	if full = qualify(name, namespace); named[full] == nil {
		full = name
	}
	return full, named[full]
}

func fieldsOf(object map[string]any) (fields []map[string]any) {
	list, _ := object["fields"].([]any)
	for _, item := range list {
		if field, isObject := item.(map[string]any); isObject {
			fields = append(fields, field)
		}
	}
	return fields
}

// eachObject visits the types that are written as objects, each with the namespace of its parts.
func eachObject(of any, namespace string, visit func(object map[string]any, namespace string)) {
	switch of := of.(type) {
	case []any:
		for _, branch := range of {
			eachObject(branch, namespace, visit)
		}
	case map[string]any:
		if isDefinition(of) {
			namespace = namespaceOf(fullName(of, namespace))
		}
		visit(of, namespace)
		for _, field := range fieldsOf(of) {
			eachObject(field["type"], namespace, visit)
		}
		eachObject([]any{of["type"], of["items"], of["values"]}, namespace, visit)
	}
}

// defaultStepsMax bounds the check of a schema's defaults, in which unions can multiply the work.
const defaultStepsMax = 200_000

// holds reports whether a default is a value of a type. It is false once the steps run out.
func (t *tolerance) holds(of any, namespace string, value any, depth int) bool {
	if t.steps++; t.steps > defaultStepsMax || depth > 2*format.DepthMax {
		return false
	}
	depth++
	switch of := of.(type) {
	case []any:
		return slices.ContainsFunc(of, func(branch any) bool { return t.holds(branch, namespace, value, depth) })
	case map[string]any:
		if isDefinition(of) {
			namespace = namespaceOf(fullName(of, namespace))
		}
		return t.objectHolds(of, namespace, value, depth)
	case string:
		if full, definition := t.named.find(of, namespace); primitives[of] == nil {
			return definition != nil && t.objectHolds(definition, namespaceOf(full), value, depth)
		}
	}
	text, isText := value.(string)
	number, isNumber := value.(json.Number)
	switch n, err := number.Int64(); of {
	case "int":
		return err == nil && n == int64(int32(n))
	case "long":
		return err == nil
	case "float", "double":
		return isNumber || text == "NaN" || text == "Infinity" || text == "-Infinity"
	case "bytes":
		return isText && isLatin1(text)
	}
	return mayHold(of, value)
}

func isLatin1(text string) bool {
	return !strings.ContainsFunc(text, func(r rune) bool { return r > 0xff })
}

func (t *tolerance) objectHolds(of map[string]any, namespace string, value any, depth int) bool {
	object, isObject := value.(map[string]any)
	switch of["type"] {
	case "enum":
		symbols, _ := of["symbols"].([]any)
		t.steps += len(symbols) / 64
		return hasText(symbols, value)
	case "fixed":
		text, isText := value.(string)
		return isText && isLatin1(text) && int64(utf8.RuneCountInString(text)) == whole(of["size"])
	case "array":
		items, isArray := value.([]any)
		return isArray && !slices.ContainsFunc(items, func(item any) bool { return !t.holds(of["items"], namespace, item, depth) })
	case "map":
		for _, item := range object {
			isObject = t.holds(of["values"], namespace, item, depth) && isObject
		}
		return isObject
	case "record", "error":
		fields, _ := of["fields"].([]any)
		return isObject && !slices.ContainsFunc(fields, func(item any) bool {
			field, _ := item.(map[string]any)
			name, _ := field["name"].(string)
			part, has := object[name]
			if !has {
				part, has = field["default"]
			}
			return !has || !t.holds(field["type"], namespace, part, depth)
		})
	}
	return t.holds(of["type"], namespace, value, depth)
}
