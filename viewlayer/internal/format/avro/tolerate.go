package avro

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/twmb/avro"

	"github.com/polylog-broker/polylog/viewlayer/internal/format"
)

// tolerance lets the library parse the flawed schemas that Confluent's registry takes. None of the
// flaws bears on the encoding, and records that name such a schema must stay readable.
type tolerance struct {
	namespaces map[string]bool // the parts of all namespaces, which Java does not check
	hasChanged bool
}

// checkName is the library's check of each part of a name.
func (t *tolerance) checkName(name string) error {
	if name != "" && t.namespaces[name] {
		return nil
	}
	return avro.JavaNaming(name)
}

// mend returns the text that the library gets.
func (t *tolerance) mend(text string) string {
	document, _, wrong := format.DecodeJSON([]byte(text))
	if wrong != nil {
		return text
	}
	t.hasChanged = false
	if t.visit(document); !t.hasChanged {
		return text
	}
	return format.SortedJSON(document)
}

// visit mends a type or a field, or a list of them.
func (t *tolerance) visit(value any) {
	list, _ := value.([]any)
	for _, item := range list {
		t.visit(item)
	}
	object, isObject := value.(map[string]any)
	if !isObject {
		return
	}
	name, _ := object["name"].(string)
	namespace, isText := object["namespace"].(string)
	for part := range strings.SplitSeq(namespace+"."+name[:max(strings.LastIndexByte(name, '.'), 0)], ".") {
		t.namespaces[part] = true
	}
	if !isText {
		t.setAside(object, "namespace")
	}
	if object["logicalType"] == "decimal" && !isDecimal(object) {
		t.setAside(object, "logicalType", "precision", "scale")
	}
	fields, _ := object["fields"].([]any)
	for _, field := range fields {
		field, _ := field.(map[string]any)
		if value, has := field["default"]; has && !mayHold(field["type"], value) {
			t.setAside(field, "default")
		}
		if order, _ := field["order"].(string); order != strings.ToLower(order) {
			field["order"], t.hasChanged = strings.ToLower(order), true
		}
	}
	t.visit([]any{object["type"], fields, object["items"], object["values"]})
}

// setAside renames attributes, so that they have no effect and still tell two schemas apart.
func (t *tolerance) setAside(object map[string]any, keys ...string) {
	for _, key := range keys {
		if value, has := object[key]; has {
			object["ignored."+key], t.hasChanged = value, true
			delete(object, key)
		}
	}
}

func isDecimal(object map[string]any) bool {
	whole := func(value any) int64 {
		text, _ := value.(json.Number)
		if n, err := text.Int64(); err == nil {
			return n
		}
		return -1
	}
	precision, scale := whole(object["precision"]), whole(object["scale"])
	return precision > 0 && (object["scale"] == nil || scale >= 0 && scale <= precision)
}

// mayHold reports whether a default is the kind of JSON value that a type needs.
func mayHold(of, value any) (ok bool) {
	switch of := of.(type) {
	case []any:
		return slices.ContainsFunc(of, func(branch any) bool { return mayHold(branch, value) })
	case map[string]any:
		return mayHold(of["type"], value)
	}
	_, isText := value.(string)
	_, isNumber := value.(json.Number)
	_, isObject := value.(map[string]any)
	switch of {
	case "null":
		return value == nil
	case "boolean":
		_, ok = value.(bool)
		return ok
	case "array":
		_, ok = value.([]any)
		return ok
	case "int", "long":
		return isNumber
	case "float", "double":
		return isNumber || isText // such as NaN
	case "string", "bytes", "fixed", "enum":
		return isText
	case "map", "record", "error":
		return isObject
	}
	return isText || isObject // a named type
}
